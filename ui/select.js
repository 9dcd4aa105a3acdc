// Adds "Select all" and the selection of a range to a list of messages. Without it, single rows can be selected.
"use strict";

const rows = [...document.querySelectorAll("input[name=row]")];
const all = document.getElementById("select-all");
let anchor = null; // the row that was clicked last

function showSelection() {
	const selected = rows.filter((row) => row.checked).length;
	all.checked = selected === rows.length;
	all.indeterminate = selected > 0 && selected < rows.length;
	document.getElementById("selected").textContent = selected > 0 ? `${selected} selected` : "";
}

function select(some, checked) {
	for (const row of some) {
		row.checked = checked;
	}
	showSelection();
}

rows.forEach((row, i) => row.addEventListener("click", (event) => {
	const from = event.shiftKey ? anchor ?? i : i;
	select(rows.slice(Math.min(from, i), Math.max(from, i) + 1), row.checked);
	anchor = i;
}));
all.addEventListener("change", () => select(rows, all.checked));
addEventListener("pageshow", showSelection); // "Back" can return to a cached page
document.getElementById("select-tools").hidden = false;

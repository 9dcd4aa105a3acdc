// Ignores the second click of a double click, so that the result of the first is shown even if another replica would get the second.
"use strict";

const repeatAfter = 10000; // the user may have stopped the request
let submitted = -Infinity;

addEventListener("submit", (event) => {
	if (event.target.method !== "post") {
		return;
	}
	if (event.timeStamp - submitted < repeatAfter) {
		event.preventDefault();
		return;
	}
	submitted = event.timeStamp;
});
addEventListener("pageshow", () => {
	submitted = -Infinity;
});

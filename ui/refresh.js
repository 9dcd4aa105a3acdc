// Updates a live page in place, so that the focus, the scroll position and typed text stay.
"use strict";

const maxInterval = 60000;
const timeout = 35000;

// keyOf identifies a node across versions of the page. A row is identified by its first link, so that
// the focus never moves to the button of another subscriber.
function keyOf(node) {
	if (node.nodeType !== Node.ELEMENT_NODE) {
		return node.nodeName;
	}
	const link = node.matches("tr, li") ? node.querySelector("a") : node;
	const id = node.id || (node.matches("div") && node.querySelector("[id]")?.id);
	return [node.nodeName, id || "", link?.getAttribute("href")].join(" ");
}

// intervalOf returns how soon page wants to be refreshed. Zero means never.
function intervalOf(page) {
	return Number(page.getElementById("outdated").dataset.interval);
}

// update makes node equal to fresh, and keeps the descendants that both have.
function update(node, fresh) {
	if (node.nodeName === "FORM" || node.isEqualNode(fresh)) {
		return;
	}
	if (node.nodeType !== Node.ELEMENT_NODE) {
		node.nodeValue = fresh.nodeValue;
		return;
	}
	if (node.nodeName === "DETAILS") { // the user has opened or closed it
		fresh.open = node.open;
	}
	node.getAttributeNames().filter((name) => !fresh.hasAttribute(name)).forEach((name) => node.removeAttribute(name));
	fresh.getAttributeNames().forEach((name) => node.setAttribute(name, fresh.getAttribute(name)));

	const unused = new Map();
	for (const child of node.childNodes) {
		unused.set(keyOf(child), [...(unused.get(keyOf(child)) ?? []), child]);
	}
	const children = [...fresh.childNodes].map((freshChild) => {
		const child = unused.get(keyOf(freshChild))?.shift();
		if (child) {
			update(child, freshChild);
		}
		return child ?? freshChild;
	});
	[...unused.values()].flat().forEach((child) => child.remove());
	children.forEach((child, i) => {
		if (node.childNodes[i] !== child) {
			node.insertBefore(child, node.childNodes[i] ?? null);
		}
	});
}

async function load() {
	const response = await fetch(location.origin + location.pathname + location.search, {signal: AbortSignal.timeout(timeout)});
	const page = new DOMParser().parseFromString(await response.text(), "text/html");
	if (!response.ok || !page.getElementById("outdated")) { // a proxy may answer with its login page
		throw new Error(page.querySelector("h1")?.textContent ?? `status ${response.status}`);
	}
	return page;
}

async function refresh(updated, interval) {
	const began = Date.now();
	const notice = document.getElementById("outdated");
	let delay = interval;
	try {
		const page = await load();
		const focused = document.activeElement;
		update(document.querySelector("main"), page.querySelector("main"));
		if (document.activeElement !== focused) { // a node loses the focus when it moves
			focused.focus({preventScroll: true});
		}
		document.title = page.title;
		notice.hidden = true;
		updated = new Date();
		interval = intervalOf(page);
		delay = Math.min(Math.max(interval, 5 * (updated - began)), maxInterval); // spare a slow database
	} catch (error) {
		notice.textContent = `Not updated since ${updated.toLocaleTimeString()} (${error.message}). Trying again…`;
		notice.hidden = false;
		document.title = "Not updated · ackafter"; // its level may no longer be true
	}
	if (interval > 0) {
		setTimeout(refresh, delay, updated, interval);
	}
}

setTimeout(refresh, intervalOf(document), new Date(), intervalOf(document));

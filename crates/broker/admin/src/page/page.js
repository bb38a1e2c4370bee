// Keeps the status page current: fetches it again, and changes what differs.
"use strict";

const PAUSE_MS = 2000;
const ANSWER_MAX_MS = 8000;
const SELECTION_KEPT_MS = 10_000;

/** When the broker last answered. */
let answered = new Date();
/** When the selection last changed, in ms since 1970. */
let selected = 0;

/** @returns {Promise<void>} */
async function refresh() {
  const asked = location.href;
  /** @type {string} */
  let silence = "";
  try {
    // `location.origin` has no user name or password, which `fetch` would refuse.
    const url = location.origin + location.pathname + location.search;
    const response = await fetch(url, { signal: AbortSignal.timeout(ANSWER_MAX_MS) });
    if (!response.ok) throw new Error(response.statusText);
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    answered = new Date();
    document.title = page.title;
    for (const part of ["#tabs", "main", "footer"]) {
      const [shown, fresh] = [document.querySelector(part), page.querySelector(part)];
      if (shown && fresh && asked === location.href && !isInUse()) update(shown, fresh);
    }
  } catch {
    const time = answered.toLocaleTimeString();
    silence = `This broker has not answered since ${time}. The page shows that moment; open another broker's page.`;
    document.title = "⚠ No answer · Chronik";
  }
  const banner = document.getElementById("silence");
  if (banner) Object.assign(banner, { hidden: !silence, textContent: silence });
  document.body.classList.toggle("stale", silence !== "");
}

/**
 * Makes a node like another. Elements stay in place, so they keep their focus, scroll position and unfolded lists.
 * @param {ChildNode} shown
 * @param {ChildNode} fresh
 */
function update(shown, fresh) {
  if (shown.isEqualNode(fresh)) return;
  if (!(shown instanceof Element && fresh instanceof Element) || shown.tagName !== fresh.tagName || shown.id !== fresh.id) {
    shown.replaceWith(fresh);
    return;
  }
  fresh.toggleAttribute("open", shown.hasAttribute("open"));
  for (const name of new Set([...shown.getAttributeNames(), ...fresh.getAttributeNames()])) {
    const value = fresh.getAttribute(name);
    if (value === null) shown.removeAttribute(name);
    else if (value !== shown.getAttribute(name)) shown.setAttribute(name, value);
  }
  // Sections come and go, and those after them must still meet their counterparts.
  const [before, after] = [shown, fresh].map((parent) => new Set(Array.from(parent.children, (child) => child.id)));
  Array.from(shown.children).forEach((child) => after.has(child.id) || child.remove());
  const children = Array.from(fresh.childNodes);
  children.forEach((child, index) => {
    const kept = shown.childNodes.item(index);
    if (!kept || (child instanceof Element && !before.has(child.id))) shown.insertBefore(child, kept);
    else update(kept, child);
  });
  while (shown.childNodes.length > children.length) shown.lastChild?.remove();
}

/**
 * Whether the reader is pressing a link, or has selected text a moment ago. An update could undo either.
 * @returns {boolean}
 */
function isInUse() {
  const isSelected = getSelection()?.isCollapsed === false && Date.now() - selected < SELECTION_KEPT_MS;
  return isSelected || document.querySelector("main:active") !== null;
}

/** @returns {Promise<void>} */
async function keepCurrent() {
  await refresh();
  setTimeout(keepCurrent, PAUSE_MS);
}

document.addEventListener("selectionchange", () => (selected = Date.now()));
const [filter, view] = Array.from(document.querySelectorAll("input"));
const unfiltered = filter.value ? `?view=${view.value}` : location.search || ".";
filter.addEventListener("input", () => {
  history.replaceState(null, "", filter.value ? `?${new URLSearchParams({ view: view.value, filter: filter.value })}` : unfiltered);
  void refresh();
});
setTimeout(keepCurrent, PAUSE_MS);

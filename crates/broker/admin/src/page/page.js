// Keeps the status page current: fetches it again, and swaps in its main part.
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
    const main = page.querySelector("main");
    answered = new Date();
    document.title = page.title;
    if (main && asked === location.href && !isInUse()) document.querySelector("main")?.replaceWith(main);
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
 * Whether the reader is pressing a link, or has selected text a moment ago. A swap would undo either.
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
const filter = document.querySelector("input");
filter?.addEventListener("input", () => {
  history.replaceState(null, "", filter.value ? `?${new URLSearchParams({ filter: filter.value })}` : ".");
  void refresh();
});
setTimeout(keepCurrent, PAUSE_MS);

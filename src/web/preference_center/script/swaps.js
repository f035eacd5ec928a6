// Finds a change of account in the pages that libraries such as htmx and Turbo swap in.

import { tagScripts } from "./late.js";
import { settings, warnOnce } from "./settings.js";

let latest = /** @type {HTMLScriptElement} */ (document.currentScript);
const [url] = latest.src.split("?");

/**
 * Returns whether a tag manager has added a copy without a link. Inserted scripts are asynchronous
 * by default, whereas a library that swaps pages turns that off or removes the earlier tag.
 * @type {(script: HTMLScriptElement) => boolean}
 */
const isInjected = (script) =>
  !("link" in script.dataset) &&
  script.async &&
  latest.isConnected &&
  !latest.hasAttribute("async");

/**
 * Reads new copies of Refrain's script tag, and returns whether they have changed `settings.link`.
 * @type {(page: Document) => boolean}
 */
export const readSwappedLink = (page) => {
  const { link } = settings;
  for (const script of [...page.scripts]) {
    if (!url || script.src.split("?")[0] !== url || "refrainSeen" in script.dataset) continue;
    // The mark identifies an outdated tag in a snapshot. It also makes Turbo insert the tag of each
    // new page, which it would skip if the head had an equal one.
    script.dataset.refrainSeen = "";
    if (script === latest) continue;
    if (document.readyState === "loading" || tagScripts.has(script) || isInjected(script))
      warnOnce("included twice");
    else {
      settings.link = script.dataset.link;
      latest.remove();
      latest = script;
    }
  }
  return link !== settings.link;
};

/**
 * Reports the responses that htmx swaps in, because it drops their heads.
 * @type {(onPage: (page: Document) => void) => void}
 */
export const watchHtmx = (onPage) => {
  for (const type of ["htmx:beforeSwap", "htmx:before:swap", "htmx:historyCacheMissLoad"]) {
    addEventListener(type, (event) => {
      // Version 4 has `ctx` instead of `xhr`.
      const { xhr, ctx } = /** @type {CustomEvent} */ (event).detail;
      const html = ctx?.text ?? (xhr?.status < 400 && xhr.response);
      if (html) onPage(new DOMParser().parseFromString(html, "text/html"));
    });
  }
};

// Shows, hides and activates the elements that have a `data-refrain` attribute.

import { allows, isDenied } from "./decisions.js";
import { deliverMissedEvents, loadingModules, tagScripts, watchTags } from "./late.js";
import { LOAD_TIMEOUT_MS } from "./limits.js";
import { settings, warnOnce, words } from "./settings.js";
import { source } from "./source.js";

/** @type {Map<string, string | undefined>} The purposes whose tags have run, and with which link. */
export const started = new Map();
/** @type {Set<string>} The purposes of the tags that only a reload can stop. */
export const running = new Set();
/** @type {Map<string, WeakSet<Element>>} The marked elements at the time each script first ran. */
const firstRuns = new Map();
/** @type {WeakSet<Element>} */
const activated = new WeakSet();
let isBlocked = false;
/** @type {TrustedTypePolicy | undefined} */
let policy;

/**
 * Runs a marked script, and returns whether later scripts must wait for it to load.
 * @type {(marked: HTMLScriptElement) => boolean}
 */
const runScript = (marked) => {
  // With `strict-dynamic`, injected markup could otherwise use this script to bypass the policy.
  if (settings.nonce && marked.nonce !== settings.nonce) throw new Error("it lacks the nonce");
  const script = document.createElement("script");
  for (const { name, value } of marked.attributes) {
    if (!/^(type|src|hidden|data-refrain)$/.test(name)) script.setAttribute(name, value);
  }
  const { type, refrainSrc, src: dataSrc } = marked.dataset;
  const url = marked.src || refrainSrc || dataSrc;
  script.nonce = marked.nonce;
  if (type) script.type = type;
  const unchanged = (/** @type {string} */ value) => value;
  const rules = { createScript: unchanged, createScriptURL: unchanged };
  policy ??= window.trustedTypes?.createPolicy("refrain", rules) ?? rules;
  if (url) script.src = policy.createScriptURL(url);
  else script.text = policy.createScript(marked.text);
  const blocks = !!url && !marked.hasAttribute("async");
  if (!tagScripts.size) watchTags();
  tagScripts.add(script);
  if (type === "module") loadingModules.add(script);
  new Promise((resolve) => {
    script.addEventListener("load", resolve);
    script.addEventListener("error", resolve);
    setTimeout(resolve, LOAD_TIMEOUT_MS);
  }).then(() => {
    loadingModules.delete(script);
    if (blocks) isBlocked = false;
    source.onChange();
  });
  marked.after(script);
  return blocks;
};

/**
 * Returns whether a script is a later copy of one that has run. Equal tags on one page all run.
 * @type {(script: HTMLScriptElement) => boolean}
 */
const isRepeat = (script) => {
  const key = JSON.stringify([script.src, script.dataset, script.text]);
  const originals = firstRuns.get(key) ?? new WeakSet(document.querySelectorAll("[data-refrain]"));
  firstRuns.set(key, originals);
  return !originals.has(script);
};

/** @type {(element: HTMLElement, purposes: string[]) => void} */
const activate = (element, purposes) => {
  const isScript = element instanceof HTMLScriptElement;
  // The parser may not have reached the end of a script yet, and Chromium ignores a `src` that is
  // set while the parser inserts a frame.
  if (document.readyState === "loading" || (isScript && isBlocked)) return;
  activated.add(element);
  if (isScript && isRepeat(element)) return;
  for (const purpose of purposes) started.set(purpose, source.link);
  try {
    if (isScript) {
      for (const purpose of purposes) running.add(purpose);
      isBlocked = true;
      isBlocked = runScript(element);
    } else {
      const url = new URL(element.dataset.refrainSrc ?? "", document.baseURI);
      if (!/^https?:$/.test(url.protocol)) throw new Error("invalid URL");
      // Back would restore the URL of a frame that the parser inserted, even after an opt-out.
      if (element.matches("iframe")) element.replaceWith(element);
      element.setAttribute("src", url.href);
      // Restore the site's own `loading` value, because an invisible lazy element never loads.
      element.dataset.refrainSeen ??= element.getAttribute("loading") ?? "eager";
      element.setAttribute("loading", element.dataset.refrainSeen);
      // htmx and Turbo restore copies of this element with its `src`. Lazy loading delays a copy until
      // `updateTags` has checked it. The microtask runs after this element's own request has started.
      queueMicrotask(() => element.setAttribute("loading", "lazy"));
    }
  } catch (error) {
    if (isScript) isBlocked = false;
    warnOnce(`cannot load a tag for ${purposes}: ${error}`);
  }
};

/** Updates the marked elements in document order, and unloads the frames that are denied. */
export const updateTags = () => {
  for (const element of document.querySelectorAll("[data-refrain]")) {
    const marked = /** @type {HTMLElement} */ (element);
    const purposes = words(marked.dataset.refrain);
    const isAllowed = purposes.length > 0 && purposes.map(allows).every(Boolean);
    // Turbo compares scripts by their markup, and would insert one again if it gained `hidden`.
    if (!(marked instanceof HTMLScriptElement)) marked.toggleAttribute("hidden", !isAllowed);
    const isTag =
      marked instanceof HTMLScriptElement
        ? marked.type.toLowerCase() === "text/plain"
        : "refrainSrc" in marked.dataset;
    if (marked.matches(isTag ? "[srcset]" : "script, link, [src], [srcset]")) {
      warnOnce('a marked element loads regardless; use only type="text/plain" or data-refrain-src');
    }
    if (!isTag) continue;
    if (!activated.has(marked)) {
      if (isAllowed) activate(marked, purposes);
      else if ("refrainSeen" in marked.dataset && !marked.matches('[src="about:blank"]'))
        marked.removeAttribute("src");
    } else if (marked.matches("iframe") && purposes.some(isDenied)) {
      marked.setAttribute("src", "about:blank");
      // Inserting the frame again unloads it at once, and adds no entry to the history.
      marked.replaceWith(marked);
      activated.delete(marked);
    }
  }
  // The browser has read the type of an inserted script, so this disables only copies in snapshots.
  for (const script of tagScripts) {
    const hasStarted = script.isConnected && (script.src || script.text);
    if (hasStarted && /^$|script|module/.test(script.type)) script.type = "text/plain";
  }
  setTimeout(() => isBlocked || deliverMissedEvents());
};

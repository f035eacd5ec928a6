// Shows, hides and activates the elements that have a `data-refrain` attribute.

import { allows } from "./decisions.js";
import { LOAD_TIMEOUT_MS } from "./limits.js";
import { settings, warnOnce, words } from "./settings.js";
import { source } from "./source.js";

/** @type {Map<string, string | undefined>} The purposes whose tags have run, and with which link. */
export const started = new Map();
/** @type {WeakSet<Element>} */
const activated = new WeakSet();
let isRunning = false;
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
  if (blocks) {
    new Promise((resolve) => {
      script.addEventListener("load", resolve);
      script.addEventListener("error", resolve);
      setTimeout(resolve, LOAD_TIMEOUT_MS);
    }).then(() => {
      isRunning = false;
      source.onChange();
    });
  }
  marked.after(script);
  return blocks;
};

/** @type {(element: HTMLElement, purposes: string[]) => void} */
const activate = (element, purposes) => {
  const isScript = element instanceof HTMLScriptElement;
  // The parser may not have reached the end of a script yet, and Chromium ignores a `src` that is
  // set while the parser inserts a frame.
  if (document.readyState === "loading" || (isScript && isRunning)) return;
  activated.add(element);
  for (const purpose of purposes) started.set(purpose, source.link);
  try {
    if (isScript) {
      isRunning = true;
      isRunning = runScript(element);
    } else {
      const url = new URL(element.dataset.refrainSrc ?? "", document.baseURI);
      if (!/^https?:$/.test(url.protocol)) throw new Error("invalid URL");
      element.setAttribute("src", url.href);
    }
  } catch (error) {
    if (isScript) isRunning = false;
    warnOnce(`cannot load a tag for ${purposes}: ${error}`);
  }
};

/**
 * Updates the marked elements in document order. Frames are unloaded once `isDenied`.
 * @type {(isDenied: (purpose: string) => boolean) => void}
 */
export const updateTags = (isDenied) => {
  for (const element of document.querySelectorAll("[data-refrain]")) {
    const marked = /** @type {HTMLElement} */ (element);
    const purposes = words(marked.dataset.refrain);
    const isAllowed = purposes.length > 0 && purposes.map(allows).every(Boolean);
    marked.toggleAttribute("hidden", !isAllowed);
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
    } else if (marked.matches("iframe") && purposes.some(isDenied)) {
      marked.setAttribute("src", "about:blank");
      activated.delete(marked);
    }
  }
};

// Delivers `DOMContentLoaded` and `load` to tags that start after those events. Their listeners get
// a private event type, so the site's own listeners do not run again.

import { navigation } from "./settings.js";
import { source } from "./source.js";

const READY = "DOMContentLoaded";

/** @type {Set<HTMLScriptElement>} The tags' scripts, and the scripts that those have created. */
export const tagScripts = new Set();
/** @type {Set<HTMLScriptElement>} Nothing identifies an inline or imported module while it runs. */
export const loadingModules = new Set();

const isCalledByTag = () => {
  const script = /** @type {HTMLScriptElement | null} */ (document.currentScript);
  if (script) return tagScripts.has(script);
  const { stack } = new Error();
  return [...tagScripts].some(({ src }) => src && stack?.includes(src));
};

/** @type {(target: EventTarget, type: string) => unknown} */
const hasTagMissed = (target, type) =>
  (type === READY
    ? navigation?.domContentLoadedEventStart
    : type === "load" && target === window && navigation?.loadEventStart) &&
  (isCalledByTag() || (loadingModules.size && !document.currentScript));

/**
 * Calls `observe` with the result and the arguments of each call of a method.
 * @type {(target: EventTarget, name: string, observe: (...values: never[]) => void) => void}
 */
const watch = (target, name, observe) => {
  const own = Object.getOwnPropertyDescriptor(target, name)?.value;
  Object.assign(target, {
    [name](/** @type {never[]} */ ...values) {
      const result = (own ?? Object.getPrototypeOf(target)[name]).apply(this, values);
      observe(/** @type {never} */ (result), ...values);
      return result;
    },
  });
};

export const watchTags = () => {
  for (const target of [window, document]) {
    /** @type {(result: unknown, type: string, listener: EventListener, options?: boolean) => void} */
    const onAdd = (_, type, listener, options) => {
      if (!hasTagMissed(target, type)) return;
      // The real event may still be on its way from the document to the window.
      target.removeEventListener(type, listener, options);
      target.addEventListener(`refrain:${type}`, listener, { once: true });
      setTimeout(source.onChange);
    };
    /** @type {typeof onAdd} */
    const onRemove = (_, type, listener) => {
      if (type === READY || type === "load")
        target.removeEventListener(`refrain:${type}`, listener);
    };
    watch(target, "addEventListener", onAdd);
    watch(target, "removeEventListener", onRemove);
  }
  watch(document, "createElement", (/** @type {Element} */ element) => {
    if (element instanceof HTMLScriptElement && isCalledByTag()) tagScripts.add(element);
  });
  const onload = Object.getOwnPropertyDescriptor(window, "onload");
  Object.defineProperty(window, "onload", {
    // Tags often call the handler that they replace.
    get: () => (hasTagMissed(window, "load") ? null : onload?.get?.call(window)),
    set: (handler) =>
      hasTagMissed(window, "load")
        ? addEventListener("load", handler)
        : onload?.set?.call(window, handler),
  });
};

export const deliverMissedEvents = () => {
  for (const value of [READY, "load"]) {
    const event = new Event(`refrain:${value}`, { bubbles: true });
    document.dispatchEvent(Object.defineProperty(event, "type", { value }));
  }
};

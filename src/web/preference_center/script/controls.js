// The status element, the opt-out control, and the first step of an embedded form.

import { isChoosable, optOutOf, untilSettled } from "./choices.js";
import { currentEntries, session } from "./decisions.js";
import { currentName, optOutsOf, rules, within } from "./rules.js";
import { settings, warnOnce, words } from "./settings.js";
import { source } from "./source.js";
import { running } from "./tags.js";
import { hasUnsaved } from "./uploads.js";

/** @type {WeakSet<Element>} The controls without a label of their own. */
const unlabeled = new WeakSet();

/** @type {(element: HTMLElement, text: string) => void} */
const setText = (element, text) => {
  // Screen readers announce every assignment.
  if (element.textContent !== text) element.textContent = text;
};

/** @type {(element: HTMLElement, name: string) => string} */
const translate = (element, name) => {
  const tags = [element.closest("[lang]")?.getAttribute("lang") ?? "", ...navigator.languages];
  const languages = tags.flatMap((tag) => [tag, tag.split("-")[0] ?? ""]);
  const found = languages.map((language) => rules.texts[language.toLowerCase()]).find(Boolean);
  return found?.[name] ?? TEXTS[name] ?? "";
};

/** @type {(attribute: string | undefined) => string[]} */
const purposesOrSignal = (attribute) => (words(attribute).length ? words(attribute) : rules.gpc);

/** @type {(purposes: string[]) => "none" | "partial" | "unsaved" | "pending" | "signal" | "opted-out"} */
const statusOf = (purposes) => {
  const entries = currentEntries();
  const known = [...rules.purposes].filter(([, rule]) => !rule.essential).map(([name]) => name);
  // One opt-out of a descendant denies a purpose, but the status must hold for all descendants.
  const parts = purposes
    .map(currentName)
    .flatMap((purpose) => [purpose, ...known.filter((name) => within(name, purpose))]);
  const causes = parts.map((purpose) => optOutsOf(entries, purpose));
  for (const purpose of purposes) session.used.add(purpose);
  if (!causes.flat().length) return "none";
  const isPending = [...running].some((name) => optOutsOf(causes.flat(), currentName(name)).length);
  if (isPending && hasUnsaved()) return "unsaved";
  if (causes.some((optOuts) => !optOuts.length)) return isPending ? "pending" : "partial";
  // The opt-out may be another account's.
  if (hasUnsaved() || source.account?.allowed.some((name) => parts.includes(name)))
    return "unsaved";
  if (isPending) return "pending";
  return causes.flat().some((entry) => entry.origin === "g") ? "signal" : "opted-out";
};

/** @type {(attribute: string | undefined) => string} */
const stateOf = (attribute) => {
  const purposes = purposesOrSignal(attribute);
  if (purposes.every(isChoosable)) return statusOf(purposes);
  warnOnce(`unknown or essential purpose: ${purposes}`);
  return "none";
};

export const updateControls = () => {
  // The parser may not have reached an element's own text yet.
  if (document.readyState === "loading") return;
  for (const element of document.querySelectorAll("[data-refrain-status]")) {
    const status = /** @type {HTMLElement} */ (element);
    const state = stateOf(status.dataset.refrainStatus);
    if (!status.hasAttribute("role")) status.setAttribute("role", "status");
    status.dataset.state = state;
    setText(status, translate(status, state));
  }
  for (const element of document.querySelectorAll("[data-refrain-opt-out]")) {
    const control = /** @type {HTMLElement} */ (element);
    control.dataset.state = stateOf(control.dataset.refrainOptOut);
    if (!control.innerHTML.trim()) unlabeled.add(control);
    const label = words(control.dataset.refrainOptOut).length ? "opt-out" : "button";
    if (unlabeled.has(control)) setText(control, translate(control, label));
  }
};

/** @type {(event: MouseEvent) => Promise<void>} */
export const onClick = async (event) => {
  const control = event.target instanceof Element && event.target.closest("[data-refrain-opt-out]");
  if (!(control instanceof HTMLElement)) return;
  event.preventDefault();
  const purposes = () => purposesOrSignal(control.dataset.refrainOptOut);
  const first = purposes();
  // The namespace's own list of GPC purposes may arrive after the click.
  const rest = untilSettled().then(() => purposes().filter((name) => !first.includes(name)));
  await Promise.all([optOutOf(first), rest.then(optOutOf)]).catch((error) => warnOnce(`${error}`));
};

/**
 * Serves an embedded form, which reports success only after this page has confirmed it.
 * @type {(event: MessageEvent) => Promise<void>}
 */
export const onFormMessage = async ({ origin, data, source: frame }) => {
  if (!Array.isArray(data?.refrainForm)) return;
  const isForm = (/** @type {HTMLIFrameElement} */ { src, contentWindow }) =>
    contentWindow === frame && src.includes("/u/form/");
  if (origin !== settings.base.origin && ![...document.querySelectorAll("iframe")].some(isForm))
    return;
  if (data.namespace !== rules.namespace) {
    // Without a reply, the form asks for an address.
    if (source.isSettled) warnOnce("the form is for another namespace");
    return;
  }
  if (data.optOut) await optOutOf(data.refrainForm).catch((error) => warnOnce(`${error}`));
  frame?.postMessage({ refrainStatus: statusOf(data.refrainForm) }, { targetOrigin: "*" });
};

// Drives Google Consent Mode v2 and the Meta pixel's consent call.

import { isGranted, session } from "./decisions.js";
import { settings, words } from "./settings.js";
import { source } from "./source.js";

const { meta: metaPurposes, ...googleTypes } = settings.consentTypes;

/** @type {string | undefined} The state that Google received last. */
let googleState;
/** @type {string | undefined} The command that the pixel received last. */
let metaState;

/**
 * Queues a command for Google's tag, which accepts only `arguments` objects.
 * @param {unknown[]} _command
 */
function gtag(..._command) {
  window.dataLayer ??= [];
  // The defaults must precede the page's commands. Google's tag replaces `push` when it has loaded.
  const isFirst = !googleState && window.dataLayer.push === [].push;
  // biome-ignore lint/complexity/noArguments: see above
  window.dataLayer[isFirst ? "unshift" : "push"](arguments);
}

/** @type {(purposes: string | undefined) => boolean} */
const areGranted = (purposes) =>
  words(purposes)
    .map((purpose) => session.used.add(purpose) && isGranted(purpose))
    .every(Boolean);

/** @type {(isAllowed: (purposes: string) => boolean) => Record<string, string>} */
const consentTypes = (isAllowed) =>
  Object.fromEntries(
    Object.entries(googleTypes).map(([type, purposes]) => [
      type,
      isAllowed(purposes) ? "granted" : "denied",
    ]),
  );

const updateGoogle = () => {
  if (googleState === undefined) {
    googleState = "";
    const defaults = consentTypes((purposes) => !words(purposes).length);
    gtag("consent", "default", { ...defaults, wait_for_update: 500 });
  }
  if (!source.isSettled && !googleState) return;
  const types = consentTypes(areGranted);
  if (googleState === JSON.stringify(types)) return;
  googleState = JSON.stringify(types);
  gtag("consent", "update", types);
};

const updateMeta = () => {
  const { fbq } = window;
  if (!fbq) return;
  const state = areGranted(metaPurposes) ? "grant" : "revoke";
  if (state === metaState) return;
  if (fbq.callMethod || !fbq.queue) fbq("consent", state);
  // The library has not loaded. The command must precede the queued events, and replace our
  // earlier one, because the library stops processing its queue at a `revoke`.
  else fbq.queue.splice(0, metaState ? 1 : 0, ["consent", state]);
  metaState = state;
};

export const updateVendors = () => {
  // A page that has a link and marks no tag may have another owner for its consent state.
  const isEnabled =
    googleState !== undefined ||
    settings.link === undefined ||
    settings.consentMode !== undefined ||
    document.querySelector('[data-refrain][type="text/plain" i], [data-refrain-src]');
  if (settings.consentMode === "off" || !isEnabled) return;
  updateGoogle();
  updateMeta();
};

// Loads the page again, which is the only way to stop a script that has run.

import { inFlight } from "./choices.js";
import { unstored } from "./cookie.js";
import { session } from "./decisions.js";
import { RELOAD_DELAY_MS, RELOAD_TIMEOUT_MS } from "./limits.js";
import { navigation, settings, warnOnce } from "./settings.js";
import { source } from "./source.js";
import { started } from "./tags.js";
import { hasUnsaved } from "./uploads.js";

let isReloading = false;
/** The latest attempt that the site refused. It is not repeated. */
let refused = "";

const isSignedOut = () =>
  session.isInDoubt || (!source.link && [...started.values()].some(Boolean));

/** Returns whether the visitor is filling in a form, such as a checkout. */
const hasDraft = () =>
  /** @type {HTMLInputElement[]} */ ([
    ...document.querySelectorAll("[method=post] :is(:user-valid,:user-invalid,:focus)"),
  ]).some((field) => field.matches(":read-write") && field.value !== field.defaultValue);

const mayFollowPost = () => document.referrer || location.href !== navigation?.name;

const currentAttempt = () => `${isSignedOut()} ${location.href}`;

/** @type {(ms: number) => Promise<void>} */
const delay = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns whether a GET would replace the page, such as an order confirmation, with an error. */
const refusesGet = () =>
  fetch(location.href, {
    headers: { accept: "text/html" },
    signal: AbortSignal.timeout(RELOAD_TIMEOUT_MS),
  }).then(
    // An account's page is expected to fail after a sign-out.
    ({ status }) =>
      (isSignedOut() ? status === 405 : status >= 400) && status !== navigation?.responseStatus,
    () => false,
  );

export const reload = async () => {
  if (!settings.reload || isReloading) return;
  isReloading = true;
  await delay(0);
  await Promise.race([Promise.allSettled(inFlight), delay(RELOAD_TIMEOUT_MS)]);
  await delay(RELOAD_DELAY_MS);
  const attempt = currentAttempt();
  // A reload must not lose the only copy of an opt-out.
  if ((unstored && hasUnsaved()) || attempt === refused || (hasDraft() && !isSignedOut()))
    isReloading = false;
  else if (!/^http/.test(location.href)) location.reload();
  else if (mayFollowPost() && (await refusesGet())) {
    warnOnce("cannot reload the page");
    refused = attempt;
    isReloading = false;
    // The visitor may have moved on during the request.
    reload();
  } else {
    // `location.reload` would repeat a POST. `replace` sends a GET, but with a fragment it only
    // scrolls, unless the rest of the URL differs.
    const { href } = location;
    const other = href.replace("#", /^[^#]*\?/.test(href) ? "&#" : "?#");
    if (other !== href) history.replaceState(history.state, "", other);
    location.replace(href);
  }
};

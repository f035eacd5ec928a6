// Loads the page again, which is the only way to stop a script that has run.

import { inFlight } from "./choices.js";
import { unstored } from "./cookie.js";
import { RELOAD_DELAY_MS, RELOAD_TIMEOUT_MS } from "./limits.js";
import { navigation, settings, warnOnce } from "./settings.js";
import { hasUnsaved } from "./uploads.js";

let isReloading = false;

/** @type {(ms: number) => Promise<void>} */
const delay = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Returns whether a GET would replace the page, such as an order confirmation, with an error. */
const refusesGet = () =>
  fetch(location.href, {
    headers: { accept: "text/html" },
    signal: AbortSignal.timeout(RELOAD_TIMEOUT_MS),
  }).then(
    ({ status }) => [400, 404, 405].includes(status) && status !== navigation?.responseStatus,
    () => false,
  );

export const reload = async () => {
  if (!settings.reload || isReloading) return;
  isReloading = true;
  await delay(0);
  await Promise.race([Promise.allSettled(inFlight), delay(RELOAD_TIMEOUT_MS)]);
  await delay(RELOAD_DELAY_MS);
  // A reload must not lose the only copy of an opt-out.
  if (unstored && hasUnsaved()) isReloading = false;
  else if (!/^http/.test(location.href)) location.reload();
  else if (document.referrer && (await refusesGet())) warnOnce("cannot reload the page");
  else {
    // `location.reload` would repeat a POST. `replace` sends a GET, but with a fragment it only
    // scrolls, unless the rest of the URL differs.
    const { href } = location;
    const other = href.replace("#", /^[^#]*\?/.test(href) ? "&#" : "?#");
    if (other !== href) history.replaceState(history.state, "", other);
    location.replace(href);
  }
};

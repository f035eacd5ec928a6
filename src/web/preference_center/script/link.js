// Keeps all tabs on the account that signed in last. A cookie holds the latest link, because it also
// reaches other subdomains and pages from the history.

import { inFlight, tabs } from "./choices.js";
import { cookieValues, setCookie, unstored } from "./cookie.js";
import { session } from "./decisions.js";
import { LINK_AGE_SECONDS } from "./limits.js";
import { rules } from "./rules.js";
import { settings } from "./settings.js";
import { connect, isValidLink, source } from "./source.js";

const COOKIE = "refrain_link";

/** Returns the latest link, and its namespace if a node has accepted it. */
const readLink = () => (cookieValues(COOKIE).pop() ?? "").split("~");

/** @type {(value: string) => void} */
const writeLink = (value) => {
  setCookie(COOKIE, value, settings.domain, "/", LINK_AGE_SECONDS);
  tabs.postMessage({});
};

export const isLatestLink = () => unstored || readLink()[0] === source.link;

/** @type {(isInDoubt: boolean) => void} */
const forgetAccount = (isInDoubt) => {
  Object.assign(session, { isInDoubt, consents: [] });
  Object.assign(source, { account: undefined, isKnown: false, isSettled: false });
};

/**
 * Starts to use a link from the site. A cached page may have an earlier account's.
 * @type {(link: string | undefined, isCached?: boolean) => void}
 */
export const useLink = (link, isCached) => {
  forgetAccount(!!(isCached && link && !unstored));
  source.link = link;
  const latest = link && isValidLink(link) ? link : "";
  // Neither a frame without a link nor a page that waits for one means a sign-out.
  if (!isCached && (latest || (window === top && link !== ""))) writeLink(latest);
  connect();
};

export const followLatestLink = () => {
  if (!source.link || unstored) return;
  const [link, namespace] = readLink();
  if (link === source.link) {
    session.isInDoubt = false;
    if (source.account && !namespace) writeLink(`${link}~${rules.namespace}`);
  } else if (!link) session.isInDoubt = true;
  else if (namespace === rules.namespace && rules.purposes.size && !inFlight.size) {
    // Without a doubt, the link is usually the same account's, so the vendors keep their state.
    if (session.isInDoubt) forgetAccount(false);
    Object.assign(source, { link, readAt: 0 });
    connect();
  }
  session.isReplaced = session.isInDoubt && !!link;
};

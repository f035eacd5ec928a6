// Records the visitor's explicit choices.

import { changeEntries } from "./cookie.js";
import { consentTime, nextTime, session } from "./decisions.js";
import { ACTIVATION_MS, HAND_OFF_TIMEOUT_MS } from "./limits.js";
import { currentName, deniedBy, rules, within } from "./rules.js";
import { connect, isValidLink, source } from "./source.js";
import { uploadOptOut } from "./uploads.js";

const PURPOSE = /^(\*|(?=.{1,128}$)[a-z][a-z0-9_]*(\.[a-z][a-z0-9_]*){0,7})$/;

/** Reaches the other tabs of this origin. Tabs of other subdomains poll the cookie. */
export const tabs = new BroadcastChannel("refrain");
/** @type {Set<Promise<unknown>>} The calls that a reload should wait for. */
export const inFlight = new Set();
/** @type {Set<string>} The opt-outs that the visitor made during a hand-off. */
const overtaken = new Set();
/** How often the visitor has opted out, in any tab. */
let optOutCalls = 0;
/** @type {((value?: unknown) => void)[]} */
export const waitingForRules = [];

/** @type {typeof source.account} The account's state when the latest hand-off succeeded. */
let outdatedAccount;

/** Returns whether the account has an opt-in that this page has not read yet. */
export const isAccountOutdated = () => source.account && source.account === outdatedAccount;

/** Firefox keeps the user activation of the click that opened the page. */
let isActivationInherited = navigator.userActivation?.isActive;

export const watchActivation = () => {
  const end = ({ isTrusted } = { isTrusted: true }) => {
    isActivationInherited &&= !isTrusted;
  };
  for (const type of ["click", "keydown"]) addEventListener(type, end, true);
  // Input in a banner's frame does not reach those listeners.
  setTimeout(end, ACTIVATION_MS);
};

/** @type {() => Promise<void>} */
export const untilSettled = async () => {
  if (!source.isSettled) await new Promise((resolve) => waitingForRules.push(resolve));
};

/** @type {(purpose: unknown) => boolean} */
const isWellFormed = (purpose) => typeof purpose === "string" && PURPOSE.test(purpose);

/** @type {(purpose: string) => boolean} */
export const isChoosable = (purpose) => {
  const rule = rules.purposes.get(currentName(purpose));
  const isUnverified = purpose === "*" || !rules.purposes.size;
  return isWellFormed(purpose) && (isUnverified || (!!rule && !rule.essential));
};

/** @type {(optOuts: import("./rules.js").Entry[]) => void} */
export const storeOptOuts = (optOuts) => {
  optOutCalls++;
  changeEntries((entries) => [...entries, ...optOuts]);
  if (session.handOffs) for (const { purpose } of optOuts) overtaken.add(purpose);
};

/**
 * Stores opt-outs, applies them in every tab, and records them for the account.
 * @type {(purposes: string[]) => Promise<void>}
 */
export const recordOptOuts = async (purposes) => {
  if (!purposes.length) return;
  const link = session.isReplaced ? undefined : source.link;
  const time = nextTime();
  const origin = isValidLink(link ?? "") ? "a" : "b";
  const optOuts = purposes.map((purpose) => ({ purpose, origin, time }));
  storeOptOuts(optOuts);
  const upload = link !== undefined && uploadOptOut({ link, purposes, time });
  tabs.postMessage({ optOuts });
  source.onChange();
  await upload;
};

/**
 * Passes opt-ins to the site's backend, because any tag on the page could use the site link.
 * @type {(purposes: string[]) => Promise<void>}
 */
const handOff = async (purposes) => {
  const { link } = source;
  const send = window.refrain?.onOptIn;
  if (!send) throw new Error("Refrain: an opt-in needs refrain.onOptIn");
  session.handOffs++;
  try {
    // With its time, a slow opt-in cannot revoke an opt-out that is made on a later page.
    const expressedAt = new Date(Date.now() - source.skew).toISOString();
    const response = await Promise.race([
      send(purposes, expressedAt),
      new Promise((_, reject) =>
        setTimeout(reject, HAND_OFF_TIMEOUT_MS, new Error("Refrain: onOptIn timed out")),
      ),
    ]);
    if (response instanceof Response && !response.ok) {
      throw new Error(`Refrain: onOptIn failed with status ${response.status}`);
    }
    outdatedAccount = source.account;
  } finally {
    // A backend that ignores the time may have revoked a later opt-out, so repeat that opt-out.
    const repeated = [...overtaken];
    if (!--session.handOffs) overtaken.clear();
    if (link === source.link) {
      connect();
      await recordOptOuts(repeated);
    }
  }
};

/**
 * Records opt-ins, and returns those that the browser's signal rules out.
 * @type {(purposes: string[], overrideGpc: boolean, time: number) => Promise<string[]>}
 */
const recordOptIns = async (purposes, overrideGpc, time) => {
  const signaled = navigator.globalPrivacyControl && !overrideGpc ? rules.gpc : [];
  const ignored = purposes.filter((purpose) => {
    const names = [currentName(purpose), ...deniedBy(currentName(purpose))];
    return signaled.some((covered) => names.some((name) => within(name, covered)));
  });
  const accepted = purposes.filter((purpose) => !ignored.includes(purpose));
  if (!accepted.length) return ignored;
  const { link } = source;
  const origin = link === undefined ? "i" : "c";
  if (link !== undefined) await handOff(accepted);
  const optIns = accepted.map((purpose) => ({
    purpose,
    origin,
    time,
    revision: consentTime(purpose) ?? rules.revision,
  }));
  if (link === source.link) changeEntries((entries) => [...entries, ...optIns]);
  tabs.postMessage({});
  return ignored;
};

/** @type {(choices: [string, unknown][], overrideGpc: boolean) => Promise<{ignored: string[]}>} */
const recordChoices = async (choices, overrideGpc) => {
  const { link } = source;
  const isUserAction = navigator.userActivation?.isActive && !isActivationInherited;
  /** @type {(value: boolean) => string[]} */
  const named = (value) => choices.filter((choice) => choice[1] === value).map(([name]) => name);
  // Opt-outs are recorded first, whatever is wrong with the rest of the call.
  const upload = recordOptOuts(named(false).filter(isWellFormed));
  const call = optOutCalls;
  const time = nextTime();
  await Promise.all([upload, named(true).length && untilSettled()]);
  const invalid = choices.filter(([name, value]) => value !== !!value || !isChoosable(name));
  if (invalid.length) {
    const names = invalid.map(([name]) => name);
    throw new Error(`Refrain: invalid value, or unknown or essential purpose: ${names}`);
  }
  if (!named(true).length) return { ignored: [] };
  if (!isUserAction) throw new Error("Refrain: an opt-in needs a click or a key press");
  if (call !== optOutCalls || link !== source.link) {
    throw new Error("Refrain: the opt-in is outdated");
  }
  return { ignored: await recordOptIns(named(true), overrideGpc, time) };
};

/** @type {RefrainApi["choose"]} */
export const choose = async (choices, { overrideGpc = false } = {}) => {
  const call = recordChoices(
    choices instanceof Map ? [...choices] : Object.entries(choices),
    overrideGpc,
  );
  inFlight.add(call);
  try {
    return await call;
  } finally {
    inFlight.delete(call);
    source.onChange();
  }
};

/** @type {(purposes: string[]) => Promise<void>} */
export const optOutOf = async (purposes) => {
  await choose(Object.fromEntries(purposes.map((purpose) => [purpose, false])));
};

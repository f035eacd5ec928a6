// Drives Google Consent Mode v2 and the Meta pixel's consent call.

import { banner } from "./banner.js";
import { unstored } from "./cookie.js";
import { currentEntries, isCoveredBySignal, isDenied, isGranted, session } from "./decisions.js";
import { currentName, optOutsOf } from "./rules.js";
import { settings, words } from "./settings.js";
import { source } from "./source.js";
import { running, started } from "./tags.js";

/** @typedef {import("./rules.js").Entry} Entry */
/** @typedef {Record<string, string>} Consents */
/** @typedef {[name: string, command: string, values: Consents]} Command */

const { meta: metaPurposes, ...googleTypes } = settings.consentTypes;

/** The state that Google received last. */
let googleState = "[{},{}]";
/** @type {string | undefined} The command that the pixel received last. */
let metaState;
/** @type {Consents[]} The updates that the tag manager may not have read, and the latest one. */
let updates = [];
/**
 * The choices and the link at the last call of `countGrants`. Tags that a manager has started since
 * then started under these, not under the current ones.
 * @type {[entries: Entry[], link?: string | undefined] | undefined}
 */
let previous;
/** @type {Map<string, Entry[]>} The purposes that a tag manager could use, and the choices then. */
const managed = new Map();
/** @type {Set<Command>} The page's consent commands. A manager drops old ones from its queue. */
const pageCommands = new Set();
/** The values of our own commands. */
const ownValues = new Set();
/** @type {Consents} The latest value that we sent in an update, by type. */
const sent = {};
let hasPageRevokedMeta = false;

/** Returns whether the page has handed its consent state to us, so that its defaults do not count. */
const isOwner = () => banner || settings.consentMode !== undefined;

/** A tag manager replaces `push` when it has loaded. */
const hasManager = () => window.dataLayer && window.dataLayer.push !== [].push;

/** @type {(entries: Entry[], purpose: string) => boolean} */
const hasOptOut = (entries, purpose) => optOutsOf(entries, currentName(purpose)).length > 0;

/**
 * Returns the values that the commands set for a consent type, oldest first.
 * @type {(type: string, command?: string, commands?: Iterable<unknown>) => Consents[]}
 */
const valuesFor = (type, command, commands = window.dataLayer ?? []) =>
  /** @type {Command[]} */ ([...commands])
    .filter(
      (item) => item?.[0] === "consent" && item[2]?.[type] && (!command || item[1] === command),
    )
    .map((item) => item[2]);

/**
 * An update overrides a regional default, which overrides a global one. Only Google knows which
 * region applies.
 * @type {(type: string) => boolean}
 */
const isDeniedEverywhere = (type) =>
  (valuesFor(type, "update").pop() ??
    valuesFor(type).find((values) => values.region && values[type] !== "denied") ??
    valuesFor(type)
      .filter((values) => !values.region)
      .pop())?.[type] === "denied";

/**
 * Queues a command for Google's tag, which accepts only `arguments` objects.
 * @param {unknown[]} command
 */
function gtag(...command) {
  window.dataLayer ??= [];
  ownValues.add(command[2]);
  // The initial defaults must precede the page's commands.
  const isFirst = ownValues.size === 1 && !hasManager();
  // biome-ignore lint/complexity/noArguments: see above
  window.dataLayer[isFirst ? "unshift" : "push"](arguments);
}

/** @type {(purposes: string | undefined) => boolean} */
const areGranted = (purposes) =>
  words(purposes)
    .map((purpose) => session.used.add(purpose) && isGranted(purpose))
    .every(Boolean);

/** @type {(types: Consents, command?: string) => void} */
const send = (types, command = "update") => {
  if (hasManager()) updates = [];
  // A manager that loads later must not start tags on a queued grant that has ended.
  for (const queued of updates) {
    for (const type in types) if (types[type] === "denied") queued[type] = "denied";
  }
  updates.push(types);
  gtag("consent", command, types);
  // An earlier event would use up the triggers that fire once per page.
  if (source.isSettled) window.dataLayer?.push({ event: "refrain_consent" });
};

/** Counts every type that a loaded manager has not seen denied as a started tag. */
const countGrants = () => {
  const [entries, link] = previous ?? [currentEntries()];
  previous = [currentEntries(), source.link];
  if (!hasManager()) return;
  for (const [type, purposes] of Object.entries(googleTypes)) {
    if (isDeniedEverywhere(type)) continue;
    for (const purpose of words(purposes)) {
      running.add(purpose);
      if (updates.at(-1)?.[type] === "granted") started.set(purpose, link);
      else if (!managed.has(purpose)) managed.set(purpose, entries);
    }
  }
};

/**
 * Returns whether the visitor has opted out since a manager started tags without our grant. An older
 * or unstored opt-out would not keep them from starting again, so reloading for it would loop.
 */
export const mustStopManager = () =>
  !unstored &&
  [...managed].some(
    ([purpose, entries]) => hasOptOut(currentEntries(), purpose) && !hasOptOut(entries, purpose),
  );

/**
 * Returns whether the visitor has opted out. Unlike a decision, this does not wait for a node.
 * @type {(purpose: string) => boolean | undefined}
 */
const isRefused = (purpose) =>
  hasOptOut(currentEntries(), purpose) ||
  (navigator.globalPrivacyControl &&
    !source.isSettled &&
    !currentEntries().some((entry) => entry.origin === "g") &&
    isCoveredBySignal(purpose));

const sendDefaults = () => {
  /** @type {Record<string, unknown>} */
  const defaults = { wait_for_update: 500 };
  for (const [type, purposes] of Object.entries(googleTypes)) {
    defaults[type] = words(purposes).length ? "denied" : "granted";
  }
  gtag("consent", "default", defaults);
};

/** Grants a type only if its purposes are allowed and no other script, such as a banner, denies it. */
const updateGoogle = () => {
  /** @type {Consents} */
  const regional = {};
  for (const [type, purposes] of Object.entries(googleTypes)) {
    const isAllowed = areGranted(purposes);
    // The page's latest update counts, or else all its defaults.
    let values = valuesFor(type, "update", pageCommands).slice(-1);
    if (!values.length && !isOwner()) values = valuesFor(type, "default", pageCommands);
    if (
      words(purposes).some(isRefused) &&
      !(isDeniedEverywhere(type) && valuesFor(type).pop()?.[type] === "denied")
    ) {
      // Send an opt-out at once, and again after another script's grant.
      sent[type] = "denied";
      googleState = "";
    } else if (source.isSettled || source.link || sent[type]) {
      const pageAllows = values.every((value) => value[type] === "granted");
      if (pageAllows && isAllowed) {
        sent[type] = "granted";
      } else if (
        sent[type] ||
        words(purposes).some(isDenied) ||
        // The page's grant has replaced our default, although the decision is unknown.
        (pageAllows && !isDeniedEverywhere(type))
      ) {
        sent[type] = "denied";
      } else if (isAllowed && values.every((value) => value.region)) {
        // An update would apply in every region, so withdraw only our global default.
        regional[type] = "granted";
      }
    }
  }
  const state = JSON.stringify([sent, regional]);
  if (state === googleState) return;
  googleState = state;
  if (Object.keys(regional).length) send(regional, "default");
  send({ ...sent });
};

const updateMeta = () => {
  const { fbq } = window;
  if (!fbq) return;
  const state = areGranted(metaPurposes) ? "grant" : "revoke";
  if (fbq.callMethod || !fbq.queue) {
    const isWithheld = state === "grant" && hasPageRevokedMeta && !isOwner();
    if (state !== metaState && !isWithheld) fbq("consent", state);
  } else {
    // The library has not loaded. The command must precede the queued events, and replace our
    // earlier one, because the library stops processing its queue at a `revoke`.
    fbq.queue.splice(0, metaState ? 1 : 0, ["consent", state]);
    for (const [name, value] of fbq.queue.slice(1)) {
      if (name === "consent") hasPageRevokedMeta = value === "revoke";
    }
  }
  metaState = state;
};

export const updateVendors = () => {
  if (settings.consentMode === "off") return;
  for (const item of /** @type {Command[]} */ (window.dataLayer ?? [])) {
    if (item?.[0] === "consent" && !ownValues.has(item[2])) pageCommands.add(item);
  }
  countGrants();
  if (!ownValues.size) sendDefaults();
  updateGoogle();
  updateMeta();
};

// Combines the cookie, the browser's signal and the node's state into decisions.

import { changeEntries, normalize, readEntries, unstored } from "./cookie.js";
import {
  allowsAnonymous,
  currentName,
  isObsolete,
  isOptOut,
  optOutsOf,
  rules,
  within,
} from "./rules.js";
import { warnOnce } from "./settings.js";
import { isFresh, source } from "./source.js";

/** @typedef {import("./rules.js").Entry} Entry */

export const session = {
  /** Whether another tab has shown that the visitor may have signed out. */
  isInDoubt: false,
  /** Whether the visitor has signed in since then, with a link that this page has not adopted. */
  isReplaced: false,
  /** The number of opt-ins that the site's backend is recording. */
  handOffs: 0,
  /** @type {Entry[]} The account's consents. */
  consents: [],
  /** @type {Set<string>} The purposes that this page has asked about. */
  used: new Set(),
};

/** @type {(entries: Entry[]) => Entry[]} */
export const withoutConsents = (entries) => entries.filter((entry) => entry.origin !== "c");

/** Returns the choices that apply to the visitor. */
export const currentEntries = () => {
  const entries = readEntries();
  if (source.link === undefined) return withoutConsents(entries);
  // Without an account nothing is allowed, so its stored consents only prevent a needless reload.
  return source.account ? normalize([...withoutConsents(entries), ...session.consents]) : entries;
};

/** Returns a time that is later than every known choice, even if the clock has been set back. */
export const nextTime = () =>
  Math.max(Date.now(), ...[...readEntries(), ...session.consents].map(({ time }) => time + 1));

/**
 * Returns the decision for a purpose, or `undefined` if it is unknown.
 * @type {(purpose: string, entries?: Entry[]) => boolean | undefined}
 */
export const decide = (purpose, entries = currentEntries()) => {
  const name = currentName(purpose);
  if (optOutsOf(entries, name).length) return false;
  if (!source.isKnown) return;
  const rule = rules.purposes.get(name);
  if (rule?.allow === undefined && !source.account?.allowed.includes(name)) {
    return void warnOnce(`unknown or unpublished purpose: ${purpose}`);
  }
  if (source.account) return source.account.allowed.includes(name);
  return rule && allowsAnonymous(entries, name, rule, !!rule.allow && !unstored);
};

/** @type {(purpose: string) => boolean} */
export const isDenied = (purpose) => decide(purpose) === false;

/** @type {(purpose: string) => boolean} */
export const hasConsent = (purpose) =>
  session.consents.some((consent) => consent.purpose === currentName(purpose));

/**
 * Returns the latest known decision, which switching tabs does not change.
 * @type {(purpose: string, entries?: Entry[]) => boolean}
 */
export const isGranted = (purpose, entries) =>
  !!decide(purpose, entries) && !(session.isInDoubt && hasConsent(purpose));

/** @type {(purpose: string) => boolean} */
export const allows = (purpose) => {
  session.used.add(purpose);
  return isGranted(purpose) && isFresh();
};

/** Backends cannot tell that an opt-in has ended, so it must leave the cookie. */
export const removeEndedOptIns = () =>
  changeEntries((entries) => entries.filter((entry) => !isObsolete(entries, entry)));

/** Stores the browser's signal for each purpose that it does not cover yet. */
export const storeSignal = () => {
  if (!navigator.globalPrivacyControl || !source.isSettled) return;
  const time = nextTime();
  changeEntries((entries) => {
    const stored = entries.filter((entry) => entry.origin === "g");
    // The namespace's list is unknown, and the stored one is a better guess than the built-in one.
    if (stored.length && !rules.purposes.size) return entries;
    const missing = rules.gpc.filter((name) => !stored.some((entry) => entry.purpose === name));
    return [...entries, ...missing.map((purpose) => ({ purpose, origin: "g", time }))];
  });
};

/**
 * Returns the node's time of the account's consent, which tells it from another account's consent.
 * @type {(purpose: string) => number | undefined}
 */
export const consentTime = (purpose) =>
  source.account?.consents.find((consent) => consent.purpose === currentName(purpose))?.revision;

/** Copies the account's opt-outs to the cookie, and the consents that supersede its entries. */
export const storeAccount = () => {
  const { account } = source;
  if (!account) return;
  // A consent that is still being recorded must not hide an opt-out that the visitor made since.
  if (!session.handOffs) {
    // A node ranks the first signal that it receives above all earlier consents.
    const isSignalNew = navigator.globalPrivacyControl && !account.hasSignal;
    // A node keeps the first time of a repeated consent, and the cookie has the latest.
    const repeats = readEntries().filter(
      ({ purpose, origin, revision }) => origin === "c" && consentTime(purpose) === revision,
    );
    session.consents = normalize([...account.consents, ...repeats]).filter(
      ({ purpose }) => !(isSignalNew && isCoveredBySignal(purpose)),
    );
  }
  changeEntries((stored) => {
    const names = [...rules.used, ...session.used, ...stored.map((entry) => entry.purpose)];
    const used = new Set(names.map(currentName));
    const copies = account.optOuts.filter(([name]) => used.has(name)).map(([, copy]) => copy);
    // A node does not report when an opt-out was last repeated, so it beats any anonymous opt-in.
    // After a sign-out, however, that opt-in is the next visitor's.
    const kept = withoutConsents(stored).filter(
      (entry) =>
        isOptOut(entry) ||
        session.isInDoubt ||
        !copies.some((copy) => within(entry.purpose, copy.purpose)),
    );
    const choices = [...kept, ...copies];
    const consents = session.consents.filter(
      ({ purpose }) =>
        !session.isInDoubt && used.has(purpose) && optOutsOf(choices, purpose).length,
    );
    return [...choices, ...consents];
  });
};

/** @type {(purpose: string) => boolean} */
export const isCoveredBySignal = (purpose) =>
  optOutsOf(
    rules.gpc.map((name) => ({ purpose: name, origin: "g", time: 0 })),
    purpose,
  ).length > 0;

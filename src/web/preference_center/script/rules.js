// Evaluates a visitor's choices against the purpose tree, by the same rules as a node.

import { CONSENT_MS } from "./limits.js";
import { settings } from "./settings.js";

/**
 * A choice. The origins are described in the reference of the cookie.
 * @typedef {{purpose: string, origin: string, time: number, revision?: number}} Entry
 */

/**
 * A purpose, as serialized by `site/rules.rs`.
 * @typedef {object} Rule
 * @property {boolean} [allow]
 * @property {boolean} [essential]
 * @property {Record<string, number>} [covered_since] By ancestor, the first revision at which an
 *   opt-in to that ancestor covers the purpose.
 * @property {number} text_since
 * @property {string[]} denied_by
 */

/** The purpose tree. Until a node has responded, it has only the built-in GPC purposes. */
export const rules = {
  namespace: settings.namespace,
  /** @type {Map<string, Rule>} */
  purposes: new Map(),
  /** @type {Map<string, string>} */
  aliases: new Map(),
  gpc: ["sale", "sharing", "advertising.targeted"],
  /** @type {string[]} The purposes that the site uses, also on other pages. */
  used: [],
  revision: 0,
  /** @type {Record<string, typeof TEXTS>} The texts of the controls by language. */
  texts: {},
};

/** @type {(json: {purposes: Record<string, Rule>, aliases: Record<string, string>}) => void} */
export const setRules = (json) => {
  const purposes = new Map(Object.entries(json.purposes));
  Object.assign(rules, json, { purposes, aliases: new Map(Object.entries(json.aliases)) });
};

/** @type {(purpose: string) => string} */
export const currentName = (purpose) => rules.aliases.get(purpose) ?? purpose;

/** @type {(part: string, whole: string) => boolean} */
export const within = (part, whole) => whole === "*" || `${part}.`.startsWith(`${whole}.`);

/** @type {(entry: Entry) => boolean} */
export const isOptOut = (entry) => !"ic".includes(entry.origin);

/** @type {(purpose: string) => string[]} */
export const deniedBy = (purpose) => rules.purposes.get(purpose)?.denied_by ?? [];

/** @type {(purpose: string, ancestor: string) => [string, Rule][]} */
const between = (purpose, ancestor) =>
  [...rules.purposes].filter(([name]) => within(purpose, name) && within(name, ancestor));

/**
 * Returns whether an entry is an opt-in that includes the purpose and has not ended. An account's
 * consents have been validated by a node.
 * @type {(entry: Entry, purpose: string) => boolean}
 */
const isConsent = (entry, purpose) =>
  within(purpose, entry.purpose) &&
  (entry.origin === "c" ||
    (entry.origin === "i" &&
      Date.now() - entry.time < CONSENT_MS &&
      between(purpose, entry.purpose).every(
        ([, rule]) => rule.text_since <= (entry.revision ?? 0),
      )));

/**
 * Returns the opt-outs and ended consents for a purpose and its ancestors that no consent revokes.
 * @type {(entries: Entry[], purpose: string) => Entry[]}
 */
const directDenials = (entries, purpose) =>
  entries.filter(
    (entry) =>
      within(purpose, entry.purpose) &&
      !isConsent(entry, purpose) &&
      !entries.some(
        (newer) =>
          newer.time > entry.time &&
          within(newer.purpose, entry.purpose) &&
          isConsent(newer, purpose),
      ),
  );

/**
 * Returns whether an entry is an opt-in that has ended, and no longer revokes an opt-out.
 * @type {(entries: Entry[], entry: Entry) => boolean}
 */
export const isObsolete = (entries, entry) =>
  !isOptOut(entry) &&
  !isConsent(entry, entry.purpose) &&
  directDenials(entries, entry.purpose).some(isOptOut);

/**
 * Like `directDenials`, but also follows `also_denied_by`.
 * @type {(entries: Entry[], purpose: string) => Entry[]}
 */
const denials = (entries, purpose) => [
  ...directDenials(entries, purpose),
  ...deniedBy(purpose).flatMap((other) =>
    directDenials(entries, other).filter(
      (entry) =>
        !entries.some(
          (newer) =>
            newer.time > entry.time &&
            deniedBy(newer.purpose).includes(other) &&
            isConsent(newer, purpose),
        ),
    ),
  ),
];

/**
 * Returns the opt-outs that deny a purpose or one of its descendants.
 * @type {(entries: Entry[], purpose: string) => Entry[]}
 */
export const optOutsOf = (entries, purpose) =>
  rules.purposes.get(purpose)?.essential
    ? []
    : [purpose, ...entries.map((entry) => entry.purpose), ...rules.purposes.keys()]
        .filter((name) => within(name, purpose))
        .flatMap((name) => denials(entries, name).filter(isOptOut));

/**
 * Decides a purpose for an anonymous visitor who has not opted out of it.
 * @type {(entries: Entry[], purpose: string, rule: Rule, byDefault: boolean) => boolean}
 */
export const allowsAnonymous = (entries, purpose, rule, byDefault) => {
  if (rule.essential) return true;
  if (denials(entries, purpose).length) return false;
  // The entries are sorted newest first.
  const consent = entries.find((entry) => isConsent(entry, purpose));
  if (!consent) return byDefault;
  return (
    rule.allow ||
    consent.purpose === purpose ||
    (consent.revision ?? 0) >= (rule.covered_since?.[consent.purpose] ?? Infinity)
  );
};

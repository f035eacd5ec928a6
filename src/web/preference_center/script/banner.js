// Records the answers given in a cookie banner, and keeps the banner's switches current.

import { choose, isAccountOutdated, isChoosable } from "./choices.js";
import { changeEntries, cookieValues, setCookie } from "./cookie.js";
import { currentEntries, decide, session } from "./decisions.js";
import { currentName, optOutsOf } from "./rules.js";
import { warnOnce, words } from "./settings.js";
import { connect, source } from "./source.js";

/**
 * @typedef {object} Banner
 * @property {Record<string, string | string[]>} categories The purposes of each category.
 * @property {() => unknown} ready
 * @property {() => string[] | false} read The accepted categories, if the banner has an answer.
 * @property {(accepted: string[]) => void} write
 * @property {(onSave: () => void) => void} watch
 * @property {() => string | number} [savedAt]
 * @property {() => string[] | false} [readOutdated] Like `read`, for an answer that is no longer valid.
 * @property {(category: string) => unknown} [isPreselected]
 */

/** Lists the purposes whose switch has been off. They are never imported again. */
const COOKIE = "refrain_banner";
const READY_POLL_MS = 100;

/** @type {Banner} */
export let banner;
/** @type {string[]} */
let categories;
/** @type {string[] | false} The accepted categories that the next answer is compared with. */
let shown;
let isStarted = false;
let isHolding = false;
let isWriting = false;
let saving = 0;
let timer = 0;

/** @type {(category: string) => string[]} */
const purposesOf = (category) => words(`${banner.categories[category] ?? ""}`);

/** @type {(error: unknown) => void} */
const warn = (error) => warnOnce(`banner: ${error}`);

/**
 * Notes the banner's switches, and returns the purposes that are off for the first time.
 * @type {(accepted: string[] | false) => string[]}
 */
const remember = (accepted) => {
  shown = accepted;
  const seen = cookieValues(COOKIE).flatMap((value) => value.split("~"));
  const off = categories.filter((name) => accepted && !accepted.includes(name)).flatMap(purposesOf);
  setCookie(COOKIE, [...new Set([...seen, ...off])].join("~"));
  return off.filter((purpose) => !seen.includes(purpose));
};

const onSave = async () => {
  const before = shown;
  const accepted = banner.read();
  if (isWriting || !accepted) return;
  remember(accepted);
  // A switch is off if one of its purposes is denied. "Reject all" must also stop the others.
  const rejectsAll = !categories.some((name) => accepted.includes(name));
  /** @type {Map<string, boolean>} */
  const choices = new Map();
  for (const name of categories) {
    const isOn = accepted.includes(name);
    for (const purpose of purposesOf(name)) {
      // An unanswered banner does not show opt-outs, so a switch that was left on revokes none.
      const isDefault = !before && isOn && banner.isPreselected?.(name);
      if (isDefault && optOutsOf(currentEntries(), currentName(purpose)).length) continue;
      if (!before || before.includes(name) !== isOn || (rejectsAll && decide(purpose) !== false)) {
        choices.set(purpose, isOn && choices.get(purpose) !== false);
      }
    }
  }
  saving++;
  await choose(choices).catch(warn);
  saving--;
  updateBanner();
};

const start = () => {
  // A refusal without a date ranks below every consent, in the cookie and in the account.
  const time = Math.min(+new Date(banner.savedAt?.() ?? 0) || 1, Date.now());
  const refused = remember(banner.read() || banner.readOutdated?.() || false).filter(isChoosable);
  changeEntries((entries) => [
    ...entries,
    ...refused.map((purpose) => ({ purpose, origin: "b", time })),
  ]);
  banner.watch(onSave);
  // A banner may be reset, or answered in another tab, without an event.
  addEventListener("click", () => (shown = banner.read()), true);
  isStarted = true;
  if (isHolding) connect();
};

const updateSwitches = () => {
  const before = banner.read() && shown;
  shown = before;
  if (!before || saving || isAccountOutdated()) return;
  const accepted = [...new Set([...before, ...categories])].filter((name) => {
    const decisions = purposesOf(name).map((purpose) => decide(purpose));
    // An unknown decision moves no switch.
    return before.includes(name) ? !decisions.includes(false) : decisions.every(Boolean);
  });
  if (`${accepted}` === `${before}`) return;
  remember(accepted);
  isWriting = true;
  banner.write(accepted);
};

/** Must run before tags and vendors are updated. */
export const updateBanner = () => {
  if (!banner || isWriting) return;
  try {
    if (!isStarted && banner.ready()) start();
    if (isStarted) updateSwitches();
  } catch (error) {
    warn(error);
  }
  isWriting = false;
  if (isStarted) return;
  // The banner may have a saved refusal, so the state is unknown until `start` reads it again.
  isHolding ||= source.isKnown;
  source.isKnown = false;
  if (document.readyState === "complete") warn("tags wait until it is ready");
  clearTimeout(timer);
  timer = setTimeout(updateBanner, READY_POLL_MS);
};

/** @type {(options: Banner) => void} */
export const connectBanner = (options) => {
  banner = options;
  categories = Object.keys(banner.categories);
  for (const purpose of categories.flatMap(purposesOf)) session.used.add(purpose);
  source.onChange();
};

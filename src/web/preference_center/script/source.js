// Reads the state that decisions depend on: the registry's defaults for an anonymous visitor, or
// the account's decisions for a signed-in one.

import {
  DEFAULTS_REFRESH_MS,
  DEFAULTS_TRUSTED_MS,
  HIDDEN_POLL_MS,
  RETRY_MS,
  STREAM_TRUSTED_MS,
} from "./limits.js";
import { setRules } from "./rules.js";
import { settings, warnOnce } from "./settings.js";

/**
 * An account's state, as serialized by `site/stream.rs`, with times in the device's clock.
 * @typedef {object} Account
 * @property {string[]} allowed
 * @property {import("./rules.js").Entry[]} consents
 * @property {[string, import("./rules.js").Entry][]} optOuts The cause of each denied purpose.
 * @property {boolean} hasSignal
 */

export const source = {
  /** @type {string | undefined} The signed part of the site link, if the visitor is signed in. */
  link: undefined,
  /** @type {Account | undefined} */
  account: undefined,
  /** Whether the latest read succeeded. */
  isKnown: false,
  /** Whether the first read has succeeded or failed. */
  isSettled: false,
  /** When the state was read, or 0 if it must be read again before a tag may run. */
  readAt: 0,
  /** The device's clock minus the node's. */
  skew: 0,
  onChange: () => {},
};

/** @type {EventSource | undefined} */
let stream;
let timer = 0;
let generation = 0;

/** @type {(link: string) => boolean} */
export const isValidLink = (link) => /^[\w-]{32,}$/.test(link);

/** Returns whether the state is recent enough to start a tag. */
export const isFresh = () => {
  const age = Math.abs(Date.now() - source.readAt);
  if (source.link === undefined) return age < DEFAULTS_TRUSTED_MS;
  return !document.hidden && age < STREAM_TRUSTED_MS;
};

/** @type {(delay: number, action: () => void) => void} */
const schedule = (delay, action) => {
  clearTimeout(timer);
  timer = setTimeout(action, delay);
};

/** @type {(isKnown: boolean, account?: Account) => void} */
const settle = (isKnown, account) => {
  Object.assign(source, { isKnown, account, isSettled: true, readAt: Date.now() });
  source.onChange();
};

/** @type {(started: number) => Promise<void>} */
const loadDefaults = async (started) => {
  const url = new URL(`defaults/${settings.namespace}?${settings.query}`, settings.base);
  let isKnown = false;
  try {
    const signal = AbortSignal.timeout(RETRY_MS);
    const response = await fetch(url, { signal, credentials: "omit", referrer: "" });
    const json = await response.json();
    if (!response.ok) throw new Error(json.detail);
    if (started === generation) setRules(json);
    isKnown = true;
  } catch (error) {
    warnOnce(`cannot load ${url}: ${error}`);
  }
  if (started !== generation) return;
  schedule(isKnown ? DEFAULTS_REFRESH_MS : RETRY_MS, connect);
  settle(isKnown);
};

/** @type {(link: string) => void} */
const followAccount = (link) => {
  const openedAt = Date.now();
  let isFirst = true;
  let stays = true;
  const watch = () =>
    schedule(STREAM_TRUSTED_MS, () => {
      connect();
      settle(false);
    });
  const events = new EventSource(new URL(`${link}?follow=1&${settings.query}`, settings.base));
  stream = events;
  watch();
  events.onerror = () => {
    if (stays) settle(false);
    stays = true;
  };
  events.onmessage = ({ data }) => {
    const { allowed, expired, now = 0, consents = [], opt_outs = [], ...rest } = JSON.parse(data);
    stays = rest.stays;
    watch();
    // Browsers allow only six HTTP/1.1 connections per host, so background tabs poll.
    if (document.hidden) schedule(HIDDEN_POLL_MS, connect);
    if (document.hidden || expired) events.close();
    if (expired) {
      clearTimeout(timer);
      warnOnce("the site link has expired");
    }
    if (!now && !allowed.length) return settle(false);
    if (rest.rules) setRules(rest.rules);
    // The node read its clock during the request. Assume the smallest skew that explains its time.
    if (isFirst) source.skew = Math.min(Math.max(0, openedAt - now), Date.now() - now);
    isFirst = false;
    /** @type {(origin: string, purpose: string, time: number) => import("./rules.js").Entry} */
    const entry = (origin, purpose, time) => ({
      purpose,
      origin,
      time: Math.max(0, time + source.skew),
      revision: time,
    });
    settle(true, {
      allowed,
      consents: consents.map((/** @type {[string, number]} */ row) => entry("c", ...row)),
      optOuts: opt_outs.map((/** @type {[string, string, number]} */ [purpose, ...cause]) => [
        purpose,
        entry("a", ...cause),
      ]),
      hasSignal: rest.signal,
    });
  };
};

/** Reads the state again, and keeps it up to date. */
export const connect = () => {
  stream?.close();
  clearTimeout(timer);
  generation++;
  if (source.link === undefined) loadDefaults(generation);
  else if (isValidLink(source.link)) followAccount(source.link);
  else {
    warnOnce("the site link is invalid");
    settle(false);
  }
};

// Stores the visitor's choices in a first-party cookie, and deletes the cookies of trackers.

import { MAX_AGE_SECONDS, MAX_COOKIE_LENGTH } from "./limits.js";
import { currentName, isOptOut, within } from "./rules.js";
import { settings, warnOnce } from "./settings.js";

/** @typedef {import("./rules.js").Entry} Entry */

const COOKIE = "refrain_choices";
const ENTRY = /^(\*|[a-z][a-z0-9_.]*)-([bgaxic])-(\d+)(?:-(\d+))?$/;
/** The order in which origins take precedence if two entries have the same time. */
const ORIGINS = "axbgic";

/** @type {Entry[] | undefined} The choices, if the browser does not store the cookie. */
export let unstored;

/** @type {() => string} */
export const allCookies = () => {
  try {
    return document.cookie;
  } catch {
    // Sandboxed frames have no cookies.
    return "";
  }
};

/** @type {(name: string) => string[]} */
export const cookieValues = (name) =>
  allCookies()
    .split("; ")
    .filter((pair) => pair.startsWith(`${name}=`))
    .map((pair) => pair.slice(name.length + 1).replace(/^"(.*)"$/, "$1"));

/**
 * Sets or deletes a cookie, and returns whether the browser now has that value.
 * @type {(name: string, value: string, domain?: string, path?: string, age?: number) => boolean}
 */
export const setCookie = (
  name,
  value,
  domain = settings.domain,
  path = "/",
  age = MAX_AGE_SECONDS,
) => {
  const secure = location.protocol === "https:" ? "; secure" : "";
  const scope = `path=${path}${domain ? `; domain=${domain}` : ""}; samesite=lax${secure}`;
  try {
    // biome-ignore lint/suspicious/noDocumentCookie: the Cookie Store API is asynchronous
    document.cookie = `${name}=${value}; max-age=${value ? age : 0}; ${scope}`;
  } catch {
    return false;
  }
  return cookieValues(name).includes(value);
};

/** @type {(entry: Entry) => string} */
const slotOf = ({ purpose, origin }) => `${purpose} ${"gc".includes(origin) && origin}`;

/**
 * Sorts entries newest first and removes the superseded ones. Every remaining opt-in is newer than
 * the opt-outs that include it, so that other readers of the cookie need not compare times.
 * @type {(entries: Entry[]) => Entry[]}
 */
export const normalize = (entries) =>
  entries
    .map((entry) => ({ ...entry, purpose: currentName(entry.purpose) }))
    .sort((a, b) => b.time - a.time || ORIGINS.indexOf(a.origin) - ORIGINS.indexOf(b.origin))
    .filter(
      (entry, index, sorted) =>
        !sorted
          .slice(0, index)
          .some(
            (newer) =>
              slotOf(newer) === slotOf(entry) ||
              (!isOptOut(entry) && isOptOut(newer) && within(entry.purpose, newer.purpose)),
          ),
    );

/** @type {(value: string) => Entry[]} */
const parseCookie = (value) => {
  const [version, ...parts] = value.split("~");
  const entries = parts.flatMap((part) => {
    const [, purpose, origin = "", time, revision] = ENTRY.exec(part) ?? [];
    return purpose ? { purpose, origin, time: Number(time), revision: Number(revision ?? 0) } : [];
  });
  if (version === "1" && entries.length === parts.length) return entries;
  // The damaged part may have been an opt-out of any purpose.
  return [...entries.filter(isOptOut), { purpose: "*", origin: "x", time: 0 }];
};

/** @type {(entries: Entry[]) => string} */
const formatCookie = (entries) =>
  entries.reduce(
    (value, { purpose, origin, time, revision }) =>
      `${value}~${purpose}-${origin}-${time}${"ic".includes(origin) ? `-${revision}` : ""}`,
    "1",
  );

/** @type {() => Entry[]} */
export const readEntries = () => normalize(unstored ?? cookieValues(COOKIE).flatMap(parseCookie));

/** @type {(entries: Entry[]) => void} */
const useMemory = (entries) => {
  unstored = entries;
  warnOnce("cannot store a cookie");
};

/**
 * Replaces the entries with the result of `change`. Set `renew` to extend the cookie's lifetime.
 * @type {(change: (entries: Entry[]) => Entry[], renew?: boolean) => void}
 */
export const changeEntries = (change, renew) => {
  const before = readEntries();
  let entries = normalize(change(before));
  if (formatCookie(entries) === formatCookie(before) && !(renew && before.length)) return;
  if (formatCookie(entries).length > MAX_COOKIE_LENGTH) {
    // Deny everything instead, but keep as many opt-outs as possible for the next upload.
    const time = entries[0]?.time ?? 0;
    entries = [{ purpose: "*", origin: "x", time }, ...entries.filter(isOptOut)];
    while (formatCookie(entries).length > MAX_COOKIE_LENGTH) entries.pop();
  }
  if (unstored) return useMemory(entries);
  // A cookie from before `data-domain` was set has been merged into the entries.
  if (settings.domain && cookieValues(COOKIE).length > 1) setCookie(COOKIE, "", "");
  if (!setCookie(COOKIE, formatCookie(entries))) useMemory(entries);
};

/** Tests whether the browser stores cookies. Otherwise, an earlier opt-out may have been lost. */
export const probeStorage = () => {
  // Another tab may probe at the same time, so the name is random.
  const name = `refrain_probe_${Math.random()}`;
  if (!setCookie(name, "1")) useMemory(readEntries());
  setCookie(name, "");
};

/**
 * Deletes the cookies that match a name, which may end in `*`, on every domain and path that this
 * page can see.
 * @type {(pattern: string) => void}
 */
export const deleteCookies = (pattern) => {
  const labels = location.hostname.split(".");
  const domains = ["", ...labels.map((_, index) => labels.slice(index).join("."))];
  const paths = location.pathname.split("/").flatMap((_, index, segments) => {
    const path = segments.slice(0, index + 1).join("/");
    return [path || "/", `${path}/`, `${path || "/"}; secure; partitioned`];
  });
  for (const pair of allCookies().split("; ")) {
    const [name = ""] = pair.split("=");
    const matches = pattern.endsWith("*")
      ? name.startsWith(pattern.slice(0, -1))
      : name === pattern;
    if (!name || !matches || name.startsWith("refrain_")) continue;
    for (const domain of domains) {
      // Stop before the public suffix, for which Firefox logs an error.
      if (cookieValues(name).length) for (const path of paths) setCookie(name, "", domain, path);
    }
  }
};

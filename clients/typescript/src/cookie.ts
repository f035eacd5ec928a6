import { warnUnknown } from "./options.js";

const PREFIX = "refrain_choices=";
const MAX_BYTES = 4096;
const ENTRY = /^(\*|[a-z][a-z0-9_.]*)-([bgaxic])-[0-9]+(?:-[0-9]+)?$/;

type Header = string | readonly string[] | null | undefined;

/**
 * Returns whether the browser script's cookie in a `Cookie` header denies the purpose. A malformed
 * cookie denies every purpose, so do not call this for an essential one. `false` is not an ALLOW.
 */
export function cookieDenies(
  cookieHeader: Header,
  purpose: string,
  options: { signedIn?: boolean } = {},
): boolean {
  warnUnknown("cookieDenies", options, { signedIn: true });
  const { signedIn = false } = options;
  // Some proxies join repeated headers with commas.
  return splitHeader(cookieHeader, /[;,]/).some(
    (pair) => pair.startsWith(PREFIX) && denies(pair.slice(PREFIX.length), purpose, signedIn),
  );
}

/** Returns the trimmed parts of a header that may be missing or repeated. */
export function splitHeader(header: Header, separator: string | RegExp): string[] {
  return [header ?? []].flat().flatMap((line) => line.split(separator).map((part) => part.trim()));
}

function denies(raw: string, purpose: string, signedIn: boolean): boolean {
  const value = raw.startsWith('"') && raw.endsWith('"') ? raw.slice(1, -1) : raw;
  if (value.length > MAX_BYTES) return true;
  const [version, ...entries] = value.split("~");
  if (version !== "1") return true;
  const [optOuts, optIns] = [new Set<string>(), new Set<string>()];
  for (const entry of entries) {
    const [, name, origin] = ENTRY.exec(entry) ?? [];
    if (!name) return true;
    if (origin === "i" || (origin === "c" && signedIn)) optIns.add(name);
    else if (origin !== "c") optOuts.add(name);
  }
  const covering = [...optIns].filter((optIn) => within(purpose, optIn));
  // An opt-in overrides an opt-out of the same purpose, or a broader one if it covers the purpose.
  return [...optOuts].some(
    (optOut) =>
      (within(purpose, optOut) || within(optOut, purpose)) &&
      !optIns.has(optOut) &&
      !covering.some((optIn) => within(optIn, optOut)),
  );
}

function within(inner: string, outer: string): boolean {
  return outer === "*" || inner === outer || inner.startsWith(`${outer}.`);
}

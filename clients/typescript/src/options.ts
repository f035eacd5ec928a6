import { invalidSetting } from "./errors.js";
import type * as api from "./types.js";

/** Option names. The compiler requires every option that `T` declares. */
type Names<T> = Record<keyof T, true> & Record<string, true>;

/** Rejects a non-object and unknown keys, which no compiler catches in plain JavaScript. */
export function validate(caller: string, options: unknown, names: Record<string, true>): void {
  // Unlike `typeof`, this also rejects an array, a date, a promise or a bare `AbortSignal`.
  if (Object.prototype.toString.call(options) !== "[object Object]") {
    throw invalidSetting(`${caller}: options must be an object`);
  }
  for (const key of Object.keys(options as object)) {
    if (!Object.hasOwn(names, key)) throw invalidSetting(describe(caller, key, names));
  }
}

const warned = new Set<string>();

/**
 * Warns once per function about unknown keys, for calls to which existing programs may pass a wider
 * object. Rejects an option in the wrong case, because ignoring it would give a wrong result.
 */
export function warnUnknown(caller: string, options: object, names: Record<string, true>): void {
  const fold = (key: string): string => key.toLowerCase().replaceAll("_", "");
  for (const key of Object.keys(options)) {
    if (Object.hasOwn(names, key)) continue;
    const message = describe(caller, key, names);
    const isMeant = (name: string): boolean => fold(name) === fold(key) && !(name in options);
    if (Object.keys(names).some(isMeant)) throw invalidSetting(message);
    if (!warned.has(caller)) process.emitWarning(message, "RefrainWarning");
    warned.add(caller);
  }
}

function describe(caller: string, key: string, names: Record<string, true>): string {
  // A key that does not look like an option could be an identifier.
  const name = /^[a-z_]{1,32}$/i.test(key) ? ` "${key}"` : "";
  return `${caller}: unknown option${name}; expected one of ${Object.keys(names).join(", ")}`;
}

function names<Name extends string>(...list: Name[]): Record<NoInfer<Name>, true> {
  return Object.fromEntries(list.map((name) => [name, true])) as Record<Name, true>;
}

export const CLIENT: Names<api.ClientOptions> = {
  ...names("endpoints", "service", "namespace", "schemaVersion", "deadlineMs"),
  ...names("token", "tokenFile", "tls"),
};
export const CALL: Names<api.CallOptions> = names("abortSignal");
export const WRITE: Names<api.WriteOptions> = { ...CALL, requestId: true };
export const IDENTIFIER_LINK: Names<api.IdentifierLinkOptions> = { ...WRITE, region: true };
export const LINK: Names<api.PageLinkOptions> = { ...CALL, ...names("minutes", "region") };
export const WATCH: Names<api.WatchOptions> = { ...CALL, ...names("fromRevision", "purposes") };
export const ERASE: Names<api.EraseOptions> = {
  ...WRITE,
  ...names("linked", "relatedNamespaces", "severalAccounts", "preview", "scope"),
};

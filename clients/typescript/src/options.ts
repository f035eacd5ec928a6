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
    if (Object.hasOwn(names, key)) continue;
    // A key that does not look like an option could be an identifier.
    const name = /^[a-z_]{1,32}$/i.test(key) ? ` "${key}"` : "";
    const expected = Object.keys(names).join(", ");
    throw invalidSetting(`${caller}: unknown option${name}; expected one of ${expected}`);
  }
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
export const LINK: Names<api.PageLinkOptions> = { ...CALL, minutes: true };
export const WATCH: Names<api.WatchOptions> = { ...CALL, ...names("fromRevision", "purposes") };
export const ERASE: Names<api.EraseOptions> = {
  ...WRITE,
  ...names("linked", "relatedNamespaces", "preview", "scope"),
};

// These options are forwarded to `node:tls` or the REST API, which accept more than the types list.
export const TLS: Names<NonNullable<api.ClientOptions["tls"]>> = {
  ...names("ca", "cert", "key"),
  ...names("passphrase", "pfx", "crl", "ciphers", "minVersion", "maxVersion"),
};
const COMMON = { ...CALL, ...names("region", "minRevision", "service", "schemaVersion") };
export const CHECK: Names<api.CheckOptions> = { ...COMMON, wantStamp: true };
export const READ: Names<api.ReadOptions> = { ...COMMON, linked: true };
export const CHANGE: Names<api.OptInOptions> = {
  ...COMMON,
  ...names("requestId", "ifLastRevision", "expressedAt", "receipt"),
  ...names("evidence", "validForDays", "consentText", "confirm"),
  ...names("signal", "list", "returnAtCommit", "channel", "reference"),
};

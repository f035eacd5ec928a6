import type { Answer, IdentifierWarning } from "./answer.js";
import type { DeniedError, RefrainError } from "./errors.js";
import type { Person } from "./identifier.js";

export type { Answer, IdentifierWarning } from "./answer.js";

export interface ClientOptions {
  /** The nodes' addresses, such as `https://node-1:7400`. Without a scheme, HTTP is used. */
  endpoints: string | readonly string[];
  /** The name of the calling service. */
  service?: string;
  namespace?: string;
  schemaVersion?: number;
  /** The time limit for a call, including its retries. The default is 5,000. */
  deadlineMs?: number;
  token?: string;
  /** A file with the access token. It is read for every attempt, so it can be rotated. */
  tokenFile?: string;
  /** The trusted CAs, and a client certificate with its key, in PEM format. */
  tls?: { ca?: string; cert?: string; key?: string };
}

export interface CallOptions {
  /** Cancels the call. A canceled write may still be applied. */
  abortSignal?: AbortSignal;
}

export interface ReadOptions extends CallOptions {
  /** The person's region, such as `US-CA`. */
  region?: string;
  /** Fails the call if the cluster has not reached this revision. */
  minRevision?: number;
}

export interface CheckOptions extends ReadOptions {
  /** Requests a signed decision. */
  wantStamp?: boolean;
  /** Whether the person's browser sent `Sec-GPC: 1`. Denies the GPC purposes, and records nothing. */
  gpc?: boolean;
}

export interface WriteOptions extends CallOptions {
  /**
   * The idempotency key. By default, the client generates one. Identifier links and erasures
   * require a UUIDv7, such as one from `newRequestId`.
   */
  requestId?: string;
}

export interface OptOutOptions extends WriteOptions {
  /** Applies the write only if this is the person's `lastRevision`. */
  ifLastRevision?: number;
  /** The time from which the choice counts. Set it if the write has waited in a queue. */
  expressedAt?: Date;
  region?: string;
  /** Requests a signed receipt. */
  receipt?: boolean;
}

export interface OptInOptions extends OptOutOptions {
  /** How the person gave consent. */
  evidence: string | { statement: string; ipAddress?: string; userAgent?: string };
  validForDays?: number;
  /** The version of the consent text that the person saw. */
  consentText?: string;
  /** Starts a double opt-in. Send the person the returned `confirmationPath`. */
  confirm?: boolean;
}

export interface IdentifierLinkOptions extends WriteOptions {
  /**
   * The person's region, which is stored for each identifier. Requires the `opt_in` permission if
   * it turns a default DENY into an ALLOW.
   */
  region?: string;
}

export interface SiteLinkOptions extends CallOptions {
  /** The link's lifetime, up to 1,440. The default is 30. */
  minutes?: number;
  /** The person's region, as in a check. */
  region?: string;
}

export type PageLinkOptions = SiteLinkOptions;

export interface EraseOptions extends WriteOptions {
  /** Also erases the linked identifiers. */
  linked?: boolean;
  /** Also covers the namespace's parent, siblings and children. */
  relatedNamespaces?: boolean;
  /** Confirms that all accounts that share the identifiers are meant. */
  severalAccounts?: boolean;
  /** Describes the erasure without performing it. */
  preview?: boolean;
  /** A preview's `scope`. The call fails unless it would erase the same identifiers. */
  scope?: string;
}

export interface WatchOptions extends CallOptions {
  /** The first revision to deliver. By default, only new events are delivered. */
  fromRevision?: number;
  purposes?: string | readonly string[];
}

/** One result of `checkMany`. */
export type Result =
  | { allowed: true; answer: Answer }
  | { allowed: false; error: DeniedError | RefrainError };

/** The result of a committed write. */
export interface Change {
  eventId: string;
  revision: number;
  /** Whether the write created an event. */
  changed: boolean;
  receivedAt: string;
  requestId: string;
  receipt?: Record<string, unknown>;
  confirmationPath?: string;
  /** The opted-in purposes that an opt-out still denies. Requires the `check` permission. */
  remainingOptOuts?: RemainingOptOut[];
  /** The opted-out purposes that a consent newer than `expressedAt` allows. Requires `check`. */
  outrankedPurposes?: string[];
  warnings?: IdentifierWarning[];
}

/** A spooled signal is durable on one node, but checks do not reflect it until it is replayed. */
export type SignalResult = { spooled: true } | (Change & { spooled: false; purposes: string[] });

export interface Preferences {
  preferences: { type: string; purpose: string; change: string; receivedAt: string }[];
  /** For display only. Call `check` before you process data. */
  decisions: {
    purpose: string;
    decision: string;
    reason: string;
    /** Whether the purpose is denied only because the person's region is unknown. */
    dependsOnRegion?: boolean;
  }[];
  /** The regions that are stored for the identifiers. Requires the `audit` permission. */
  regions?: string[];
  revision: number;
  /** The revision of the person's last change. */
  lastRevision: number;
  warnings?: IdentifierWarning[];
}

/** Identifies a signed-in person to the browser script. It cannot be used to opt in. */
export interface SiteLink {
  /** Relative to the nodes' public URL. */
  path: string;
  expiresAt: string;
}

/** Opens a person's preference center. */
export type PageLink = SiteLink;

export interface IdentifierLink {
  /** False if the link and the region were already stored. There is then no `eventId`. */
  changed: boolean;
  eventId?: string;
  revision: number;
  requestId: string;
  /** Whether a shared address joined two accounts into one person. */
  joinedAccounts?: boolean;
  /** The purposes that are denied for the person after the link. */
  remainingOptOuts?: RemainingOptOut[];
  /** The purposes whose consent the person has, but a linked address lacks. Requires `check`. */
  missingConsents?: string[];
  warnings?: IdentifierWarning[];
}

/** An opt-out that is in effect after an opt-in or a link. */
export interface RemainingOptOut {
  purpose: string;
  /** False if the purpose is denied only for a linked identifier. */
  named: boolean;
  /** Whether a check that includes the person's address allows the purpose anyway. */
  outranked: boolean;
}

/** In a preview, `eventId` and `confirmation` are empty, and `revision` is 0. */
export interface Erasure {
  namespaces: string[];
  /** One entry per covered identifier. */
  identifierTypes: string[];
  /** The number of linked identifiers that are not covered. */
  otherIdentifiers: number;
  /** The number of related namespaces that are not covered. */
  otherNamespaces: number;
  /** The namespaces that lack a link, and so retain any data about some linked identifiers. */
  incompleteNamespaces: string[];
  /** The types of the groups that were named beside the person. They are not erased. */
  unchangedGroups?: string[];
  /** In a preview, whether the erasure would fail with `SEVERAL_ACCOUNTS`. */
  needsSeveralAccounts?: boolean;
  /** In a preview, the number of devices that lose events and stay opted out. */
  optedOutDevices?: number;
  /** The numbers of earlier events. Absent while the node is indexing its journal. */
  events?: { removed: number; kept: number };
  scope: string;
  /** The time by which every running node removes the events. */
  removedBy: string;
  eventId: string;
  revision: number;
  /** A signed HTML document that names the person. */
  confirmation: string;
  requestId: string;
}

/** One use of a person's data. */
export interface Processing {
  person: Person;
  purpose: string;
  /** The default is the current time. */
  processedAt?: Date;
  decisionId?: string;
  stamp?: string;
}

export interface ReportResult {
  /** The number of reports that were evaluated. */
  judged: number;
  violations: { index: number; kind: string; optOutEventId?: string }[];
  refused: { index: number; error: { reason: string; detail: string; status: number } }[];
}

/** An event of the change feed. Further fields depend on its kind. */
export interface Event {
  id: string;
  revision: number;
  /** The kind of event, such as `opt_out` or `opt_in`. */
  kind: string;
  purposes: string[];
  tokens: { type: string; token: string }[];
  receivedAt: string;
  [field: string]: unknown;
}

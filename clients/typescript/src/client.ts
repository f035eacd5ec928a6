import { randomUUID } from "node:crypto";
import {
  DeniedError,
  fromProblem,
  invalidAnswer,
  invalidSetting,
  RefrainError,
  rethrowWithRecorded,
} from "./errors.js";
import { identifiers, type Person } from "./identifier.js";
import { isObject, type Json, toCamelCase, toSnakeCase } from "./json.js";
import { Nodes, type Request } from "./nodes.js";
import {
  CALL,
  ERASE,
  IDENTIFIER_LINK,
  LINK,
  validate,
  WATCH,
  WRITE,
  warnUnknown,
} from "./options.js";
import type * as api from "./types.js";
import { openWatch, type Watch } from "./watch.js";

const MAX_BATCH_ITEMS = 1000;
const MAX_BATCH_BYTES = 1 << 20;
const MAX_IDENTIFIERS = 16;

type Purposes = string | readonly string[];

/** A client for one namespace. Create one per application. It connects on its first call. */
export class Client {
  readonly #nodes: Nodes;
  readonly #caller: { service?: string; schema_version?: number };
  #newestWriteMs = 0;

  constructor(options: api.ClientOptions) {
    this.#nodes = new Nodes(options);
    this.#caller = { service: options.service, schema_version: options.schemaVersion };
  }

  /**
   * Checks whether the person's data may be used for the purpose. Resolves only for ALLOW.
   *
   * @throws {DeniedError} if the decision is DENY.
   * @throws {RefrainError} if there is no decision.
   */
  async check(
    person: Person,
    purpose: string,
    options: api.CheckOptions = {},
  ): Promise<api.Answer> {
    const { abortSignal, gpc, ...fields } = options;
    const body = { ...this.#body(person, fields), purpose, gpc: gpc || undefined };
    const request = { method: "POST", path: "check", body, abortSignal };
    const result = evaluate(await this.#nodes.call(request, isAnswer), options);
    if (!result.allowed) throw result.error;
    return result.answer;
  }

  /** Returns one result per person, in order. Large inputs are split into batches. */
  async checkMany(
    people: readonly Person[],
    purpose: string,
    options: api.CheckOptions = {},
  ): Promise<api.Result[]> {
    const { abortSignal, gpc, ...fields } = options;
    const checks = Array.from(people, (person) => {
      // One identifier too many fails this item, whereas more could fail the whole batch.
      const capped = identifiers(person).slice(0, MAX_IDENTIFIERS + 1);
      return { ...this.#body(capped, fields), purpose, gpc: gpc || undefined };
    });
    const results: api.Result[] = [];
    try {
      for (const items of batches(checks)) {
        const response = await this.#nodes.call(
          { method: "POST", path: "batch-check", body: { items }, abortSignal },
          ({ results }) => Array.isArray(results) && results.length === items.length,
        );
        for (const item of response.results as (Json | null)[]) {
          const error = item?.error ? fromProblem(item.error) : undefined;
          results.push(error ? { allowed: false, error } : evaluate(item?.ok, options));
        }
      }
    } catch (error) {
      if (!(error instanceof RefrainError)) throw error;
      // The remaining batches are skipped, because each could wait for the whole deadline.
      while (results.length < checks.length) results.push({ allowed: false, error });
    }
    return results;
  }

  /** Records an opt-out, and resolves once it is in effect on every node. */
  optOut(person: Person, purposes: Purposes, options: api.OptOutOptions = {}): Promise<api.Change> {
    return this.#change(person, purposes, "out", options);
  }

  /** Records an opt-in. */
  async optIn(person: Person, purposes: Purposes, options: api.OptInOptions): Promise<api.Change> {
    const given = options?.evidence;
    const evidence = typeof given === "string" ? { statement: given } : given && toSnakeCase(given);
    return this.#change(person, purposes, "in", { ...options, evidence });
  }

  /** Returns the person's recorded preferences, and the decision for each purpose. */
  async preferences(person: Person, options: api.ReadOptions = {}): Promise<api.Preferences> {
    const { abortSignal, ...fields } = options;
    const body = this.#body(person, fields);
    const response = await this.#nodes.call(
      { method: "POST", path: "preferences:query", body, abortSignal },
      ({ decisions, last_revision }) =>
        Array.isArray(decisions) && typeof last_revision === "number",
    );
    return toCamelCase(response) as api.Preferences;
  }

  /** Returns the path of a one-click unsubscribe link. Append it to the nodes' public URL. */
  async unsubscribeLink(
    person: Person,
    purposes: Purposes,
    options: api.CallOptions = {},
  ): Promise<string> {
    warnUnknown("unsubscribeLink", options, CALL);
    const body = { identifiers: identifiers(person), purposes: [purposes].flat() };
    const response = await this.#nodes.call(
      { method: "POST", path: "links", body, abortSignal: options.abortSignal },
      ({ path }) => typeof path === "string" && path.startsWith("/u/"),
    );
    return response.path as string;
  }

  /** Creates a link for the browser script on your website. */
  async siteLink(person: Person, options: api.SiteLinkOptions = {}): Promise<api.SiteLink> {
    warnUnknown("siteLink", options, LINK);
    return this.#pageLink(person, options, true);
  }

  /**
   * Creates a link to the preference center. Anyone with the link can act as the person, so send it
   * to their own address, or redirect them to it after they sign in.
   */
  async pageLink(person: Person, options: api.PageLinkOptions = {}): Promise<api.PageLink> {
    validate("pageLink", options, LINK);
    return this.#pageLink(person, options, false);
  }

  /**
   * Makes an opt-out for any of two or more identifiers apply to all of them. With a `region`, one
   * identifier is enough.
   */
  async linkIdentifiers(
    person: Person,
    options: api.IdentifierLinkOptions = {},
  ): Promise<api.IdentifierLink> {
    validate("linkIdentifiers", options, IDENTIFIER_LINK);
    const body = { identifiers: identifiers(person), region: options.region || undefined };
    const request = { method: "POST", path: "identifiers:link", body };
    return toCamelCase(await this.#write(request, options, isLink)) as api.IdentifierLink;
  }

  /**
   * Erases a person, or previews the erasure. Only an opt-out of all purposes remains for each
   * identifier. This cannot be undone.
   */
  async erasePerson(person: Person, options: api.EraseOptions = {}): Promise<api.Erasure> {
    validate("erasePerson", options, ERASE);
    const { abortSignal, requestId, ...fields } = options;
    const body = { ...toSnakeCase(fields), identifiers: identifiers(person) };
    const request = { method: "POST", path: "people:erase", body, abortSignal };
    const response =
      fields.preview === true
        ? await this.#nodes.call(request, hasErasureScope)
        : await this.#write(request, { abortSignal, requestId }, isErasure);
    return toCamelCase(response) as api.Erasure;
  }

  /** Records a Global Privacy Control signal. */
  async reportSignal(person: Person, options: api.WriteOptions = {}): Promise<api.SignalResult> {
    warnUnknown("reportSignal", options, WRITE);
    const headers = { "sec-gpc": "1" };
    const request = { method: "POST", path: "signals", headers, body: this.#body(person, {}) };
    const isValid = (body: Json): boolean => isChange(body) || body.in_force === false;
    const response = await this.#write(request, options, isValid).catch((error) =>
      rethrowWithRecorded(error, person),
    );
    if (!isChange(response)) return { spooled: true };
    return toCamelCase({ ...response, spooled: false }) as api.SignalResult;
  }

  /**
   * Reports up to 1,000 uses of data. Requires the `service` option. The call is not retried after
   * a lost response, because the reports could be counted twice.
   */
  async reportProcessing(
    uses: readonly api.Processing[],
    options: api.CallOptions = {},
  ): Promise<api.ReportResult> {
    warnUnknown("reportProcessing", options, CALL);
    const reports = uses.map(({ person, processedAt = new Date(), ...fields }) => ({
      ...toSnakeCase({ ...fields, processedAt }),
      identifiers: identifiers(person),
    }));
    const [body, { abortSignal }] = [{ ...this.#caller, reports }, options];
    const response = await this.#nodes.call(
      { method: "POST", path: "processing", body, effect: "report", abortSignal },
      ({ judged }) => typeof judged === "number",
    );
    return toCamelCase(response) as api.ReportResult;
  }

  /** Opens the change feed. By default, it includes every event after this call resolves. */
  async watch(options: api.WatchOptions = {}): Promise<Watch> {
    warnUnknown("watch", options, WATCH);
    const query = new URLSearchParams();
    for (const [name, value] of Object.entries(this.#caller)) {
      if (value) query.set(name, String(value));
    }
    return openWatch(this.#nodes, query, options);
  }

  /**
   * Returns a UUIDv7. Generate it when the person makes their choice, because an opt-in revokes
   * only the opt-outs that are older than its request ID.
   */
  newRequestId(): string {
    // With a slow clock, an opt-in right after this client's opt-out would be rejected.
    const time = Math.max(Date.now(), this.#newestWriteMs + 1);
    const hex = time.toString(16).padStart(12, "0");
    return `${hex.slice(0, 8)}-${hex.slice(8)}-7${randomUUID().slice(15)}`;
  }

  /** Closes the connections. Later calls and open watches fail with the reason `CLOSED`. */
  close(): void {
    this.#nodes.close();
  }

  #body(person: Person, fields: object): Json {
    return { ...this.#caller, ...toSnakeCase(fields), identifiers: identifiers(person) };
  }

  async #pageLink(
    person: Person,
    options: api.PageLinkOptions,
    forSite: boolean,
  ): Promise<api.PageLink> {
    const { abortSignal, minutes } = options;
    const region = options.region || undefined;
    const body = { identifiers: identifiers(person), minutes, region, for_site: forSite };
    const response = await this.#nodes.call(
      { method: "POST", path: "page-links", body, abortSignal },
      ({ path, expires_at }) =>
        typeof path === "string" && path.startsWith("/u/") && typeof expires_at === "string",
    );
    return toCamelCase(response) as api.PageLink;
  }

  async #change(
    person: Person,
    purposes: Purposes,
    choice: "in" | "out",
    options: api.OptOutOptions & { evidence?: Json },
  ): Promise<api.Change> {
    const { abortSignal, requestId, ifLastRevision, ...fields } = options;
    // Without its date, a choice counts from the present. That is safe only for an opt-out.
    if (fields.expressedAt instanceof Date && Number.isNaN(fields.expressedAt.getTime())) {
      if (choice === "in") throw invalidSetting("expressedAt is not a valid date");
      fields.expressedAt = undefined;
    }
    const preferences = Object.fromEntries([purposes].flat().map((purpose) => [purpose, choice]));
    const body = { ...this.#body(person, fields), preferences };
    const request: Request = { method: "PATCH", path: "preferences", body };
    if (ifLastRevision !== undefined) request.headers = { "if-match": `"${ifLastRevision}"` };
    const written = this.#write(request, { abortSignal, requestId }, isChange);
    const response = await written.catch((error) => rethrowWithRecorded(error, person));
    return toCamelCase(response) as api.Change;
  }

  async #write(
    request: Request,
    { abortSignal, requestId }: api.WriteOptions,
    isValid: (body: Json) => boolean,
  ): Promise<Json> {
    if (requestId && !/^[ -~]+$/.test(requestId)) {
      throw invalidSetting("requestId must be printable ASCII");
    }
    const headers = { ...request.headers, "idempotency-key": requestId || this.newRequestId() };
    const response = await this.#nodes.call(
      { ...request, headers, abortSignal, effect: "write" },
      isValid,
    );
    const receivedMs = Date.parse(String(response.received_at));
    if (receivedMs > this.#newestWriteMs) this.#newestWriteMs = receivedMs;
    return response;
  }
}

function isChange(body: Json): boolean {
  return isText(body.event_id) && typeof body.revision === "number";
}

function isLink(body: Json): boolean {
  const isUnchanged = body.changed === false && typeof body.revision === "number";
  return isText(body.request_id) && (isUnchanged || isChange(body));
}

function hasErasureScope(body: Json): boolean {
  return isText(body.scope) && Array.isArray(body.namespaces);
}

function isErasure(body: Json): boolean {
  return hasErasureScope(body) && isChange(body) && isText(body.confirmation);
}

function isText(value: unknown): boolean {
  return typeof value === "string" && value !== "";
}

/** Requires more than a decision, because other services also respond with `"allow"`. */
function isAnswer(body: unknown): body is Json & { revision: number } {
  return (
    isObject(body) &&
    (body.decision === "allow" || body.decision === "deny") &&
    typeof body.revision === "number" &&
    typeof body.decision_id === "string" &&
    body.decision_id !== ""
  );
}

/** Converts a response to a result. No other function produces an ALLOW. */
function evaluate(body: unknown, { minRevision = 0 }: api.CheckOptions): api.Result {
  if (!isAnswer(body) || body.revision < minRevision) {
    const error = invalidAnswer("the response has no decision or is older than minRevision");
    error.outcome = "not_applied";
    return { allowed: false, error };
  }
  const answer = toCamelCase(body) as api.Answer;
  if (body.decision === "allow") return { allowed: true, answer };
  return { allowed: false, error: new DeniedError(answer) };
}

function* batches(items: Json[]): Generator<Json[]> {
  let [start, bytes] = [0, 0];
  for (const [index, item] of items.entries()) {
    const end = index + 1;
    bytes += Buffer.byteLength(JSON.stringify(item));
    if (end - start === MAX_BATCH_ITEMS || bytes >= MAX_BATCH_BYTES || end === items.length) {
      yield items.slice(start, end);
      [start, bytes] = [end, 0];
    }
  }
}

import { isDeepStrictEqual } from "node:util";
import { DeniedError, RefrainError } from "./errors.js";
import { type Identifier, identifiers, type Person } from "./identifier.js";
import type { Checker } from "./middleware.js";
import type { Answer, CheckOptions, Result, SignalResult } from "./types.js";

/**
 * A `Checker` for unit tests that returns configured answers and errors. Any other call fails with
 * the reason `STUB_UNCONFIGURED`. Like a node, the stub rejects a missing or blank identifier.
 *
 * The stub applies no decision rules: purposes and identifiers must match exactly, and a
 * signal changes no answer. The latest matching configuration applies.
 */
export class StubClient implements Checker {
  /** The checks received so far. */
  readonly checks: (CheckOptions & { person: Person; purpose: string })[] = [];
  /** The person of each signal received so far. */
  readonly signals: Person[] = [];
  readonly #entries: { purpose: string; wanted: Identifier[]; result: Result }[] = [];
  #signal: "recorded" | "spooled" | RefrainError = unconfigured("a signal; call onSignal");

  /** Configures an ALLOW for a purpose, either for everyone or for one person. */
  allow(purpose: string, person?: Person): this {
    return this.answer(purpose, { decision: "allow", reason: "default_allow" }, person);
  }

  /** Configures a DENY for a purpose, either for everyone or for one person. */
  deny(purpose: string, person?: Person): this {
    return this.answer(purpose, { decision: "deny", reason: "opted_out" }, person);
  }

  /** Configures an answer with other fields, for example the reason `essential`. */
  answer(
    purpose: string,
    fields: Pick<Answer, "decision" | "reason"> & Partial<Answer>,
    person?: Person,
  ): this {
    const evaluatedAt = new Date().toISOString();
    const answer = { revision: 1, decisionId: "stub", evaluatedAt, ...fields };
    if (answer.decision === "allow") return this.#add(purpose, { allowed: true, answer }, person);
    return this.#add(purpose, { allowed: false, error: new DeniedError(answer) }, person);
  }

  /** Configures an error instead of a decision. The default simulates an outage. */
  fail(purpose: string, person?: Person, error?: RefrainError): this {
    error ??= new RefrainError("CONNECTION_FAILED", "simulated outage", { temporary: true });
    return this.#add(purpose, { allowed: false, error }, person);
  }

  /** Configures the result of `reportSignal`. */
  onSignal(result: "recorded" | "spooled" | RefrainError): this {
    this.#signal = result;
    return this;
  }

  async check(person: Person, purpose: string, options?: CheckOptions): Promise<Answer> {
    const result = this.#find(person, purpose, options);
    if (!result.allowed) throw result.error;
    return result.answer;
  }

  async checkMany(
    people: readonly Person[],
    purpose: string,
    options?: CheckOptions,
  ): Promise<Result[]> {
    return Array.from(people, (person) => this.#find(person, purpose, options));
  }

  async reportSignal(person: Person): Promise<SignalResult> {
    this.signals.push(person);
    const error = identifierError(person);
    if (error) throw error;
    if (this.#signal === "spooled") return { spooled: true };
    if (this.#signal !== "recorded") throw this.#signal;
    const change = { eventId: "stub", requestId: "stub", revision: 1, changed: true };
    return { ...change, receivedAt: new Date().toISOString(), spooled: false, purposes: [] };
  }

  #add(purpose: string, result: Result, person: Person = []): this {
    this.#entries.push({ purpose, wanted: [person].flat(), result });
    return this;
  }

  #find(person: Person, purpose: string, options?: CheckOptions): Result {
    this.checks.push({ ...options, person, purpose });
    const error = identifierError(person);
    if (error) return { allowed: false, error };
    const given = [person].flat();
    const matches = (wanted: Identifier[]): boolean =>
      wanted.length === 0 || isDeepStrictEqual(new Set(wanted), new Set(given));
    const entry = this.#entries.findLast((one) => one.purpose === purpose && matches(one.wanted));
    if (entry) return entry.result;
    return { allowed: false, error: unconfigured(`"${purpose}"; call allow, deny or fail`) };
  }
}

function identifierError(person: Person): RefrainError | undefined {
  const texts = identifiers(person).flatMap((identifier) => Object.values<string>(identifier));
  const fields = { status: 400 };
  if (texts.length === 0) {
    return new RefrainError("IDENTIFIERS_REQUIRED", "no identifiers were provided", fields);
  }
  if (texts.some((text) => text.trim() === "")) {
    return new RefrainError("IDENTIFIER_INVALID", "an identifier is blank or malformed", fields);
  }
  return undefined;
}

function unconfigured(detail: string): RefrainError {
  return new RefrainError("STUB_UNCONFIGURED", `the stub has no answer for ${detail}`);
}

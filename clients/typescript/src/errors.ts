import type { Answer } from "./answer.js";
import { originalPositions, type Person } from "./identifier.js";
import { isObject, parse } from "./json.js";

/**
 * The effect of a failed call. After `opt_outs_taken`, only the call's opt-outs were recorded.
 * After `unknown`, retry the write with the same request ID.
 */
export type Outcome = "not_applied" | "opt_outs_taken" | "unknown";

/** A check returned DENY. */
export class DeniedError extends Error {
  override readonly name = "DeniedError";

  constructor(readonly answer: Answer) {
    super(`denied: ${answer.reason}`);
  }
}

type Fields = Partial<
  Pick<RefrainError, "status" | "outcome" | "temporary" | "retryAfterMs" | "details">
>;

/** A call failed or was rejected. */
export class RefrainError extends Error {
  override readonly name = "RefrainError";
  /** The HTTP status, or 0 if there was no error response. */
  status = 0;
  outcome: Outcome = "not_applied";
  /** Whether the same call may succeed later. */
  temporary = false;
  retryAfterMs = 0;
  /** The request ID of a failed write. */
  requestId?: string;
  /** If an opt-out or signal was recorded for only some identifiers, their positions from 1. */
  recordedIdentifiers?: number[];
  /** The fields of the node's error response, such as `what_to_do` or `earliest_revision`. */
  details: Record<string, unknown> = {};

  constructor(
    /** A stable code, such as `PURPOSE_UNKNOWN`. */
    readonly reason: string,
    message: string,
    fields: Fields = {},
  ) {
    super(`${message} (${reason})`);
    Object.assign(this, fields);
  }
}

/** Returns the error for an attempt that may have reached a node. */
export function unanswered(reason: string, message: string): RefrainError {
  return new RefrainError(reason, message, { outcome: "unknown", temporary: true });
}

export function invalidSetting(message: string): RefrainError {
  return new RefrainError("SETTING_INVALID", message);
}

export function invalidAnswer(message: string): RefrainError {
  return new RefrainError("ANSWER_INVALID", message, { outcome: "unknown" });
}

/** Rethrows the error of a write, with `recordedIdentifiers` if it was partly recorded. */
export function rethrowWithRecorded(error: unknown, person: Person): never {
  if (error instanceof RefrainError && typeof error.details.recorded_identifiers === "string") {
    const sent = error.details.recorded_identifiers;
    error.recordedIdentifiers = originalPositions(person, sent.split(",").map(Number));
    const positions = error.recordedIdentifiers.join(",");
    if (positions !== sent) {
      error.details.recorded_identifiers = positions;
      const note = `; counting repeated identifiers, the recorded positions are ${positions}`;
      // Node.js prints the stack, which has its own copy of the message.
      error.stack = error.stack?.replace(error.message, (message) => message + note);
      error.message += note;
    }
  }
  throw error;
}

/** Converts a node's problem details, or the error of a batch item. */
export function fromProblem(problem: unknown): RefrainError {
  if (!isObject(problem) || typeof problem.reason !== "string") {
    return invalidAnswer("the error has no reason");
  }
  const status = Number(problem.status);
  const { outcome = "not_applied" } = problem;
  return new RefrainError(problem.reason, String(problem.detail), {
    status,
    outcome: outcome === "not_applied" || outcome === "opt_outs_taken" ? outcome : "unknown",
    temporary: [408, 429, 503, 504].includes(status),
    details: problem,
  });
}

/** Converts an HTTP error response, which may come from a proxy. */
export function fromResponse(status: number, body: string, retryAfter = ""): RefrainError {
  const problem = parse(body);
  // A proxy's message is omitted, because it may repeat the request's identifiers.
  const error =
    isObject(problem) && String(problem.type).startsWith("urn:refrain:")
      ? fromProblem(problem)
      : new RefrainError("ANSWER_INVALID", `HTTP ${status} did not come from a Refrain node`, {
          status,
          outcome: "unknown",
          temporary: status >= 500 || status === 408 || status === 429,
        });
  const delay = /^\d+$/.test(retryAfter)
    ? Number(retryAfter) * 1000
    : Date.parse(retryAfter) - Date.now();
  error.retryAfterMs = delay > 0 ? delay : 0;
  return error;
}

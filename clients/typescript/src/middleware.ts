import { ServerResponse } from "node:http";
import { Duplex } from "node:stream";
import type { Client } from "./client.js";
import { cookieDenies, splitHeader } from "./cookie.js";
import { DeniedError, invalidAnswer, RefrainError } from "./errors.js";
import type { Person } from "./identifier.js";
import { warnUnknown } from "./options.js";
import type { Answer } from "./types.js";

/** The part of `Client` that the guard uses. `refrain-client/testing` provides a stub. */
export type Checker = Pick<Client, "check" | "reportSignal">;

/** The part of an Express, Connect or `node:http` request that the guard uses. */
export interface GuardRequest {
  headers: Record<string, string | string[] | undefined>;
  /** The ALLOW that admitted the request. */
  refrain?: Answer;
}

export interface GuardResponse {
  readonly headersSent: boolean;
  writeHead(status: number, headers: Record<string, string>): unknown;
  end(body: string): unknown;
}

/** The socket of an `upgrade` event. */
interface GuardSocket {
  allowHalfOpen: boolean;
}

export interface GuardOptions<Req, Res> {
  /** Also records a `Sec-GPC: 1` header before the check. Requires the `opt_out` permission. */
  forwardGpc?: boolean;
  /** Replaces the 403 and 503 responses, for example with a page without personalization. */
  onRefusal?: (error: unknown, request: Req, response: Res) => void | Promise<void>;
}

/**
 * Returns middleware that calls the next handler only after an ALLOW. It responds with 403 after a
 * DENY or if the person cannot be identified, and with 503 if there is no decision.
 *
 * Unless the purpose is essential, an opt-out in the browser script's cookie turns an ALLOW into a
 * `DeniedError` with the reason `BROWSER_OPT_OUT`. The header `Sec-GPC: 1` sets the check's `gpc`.
 */
export function guard<
  Req extends GuardRequest,
  Res extends GuardResponse | GuardSocket = GuardResponse,
>(
  client: Checker,
  purpose: string,
  identify: (request: Req) => Person | undefined | Promise<Person | undefined>,
  options: GuardOptions<Req, Res> = {},
): (request: Req, response: Res, next: () => void) => Promise<void> {
  warnUnknown("guard", options, { forwardGpc: true, onRefusal: true });
  const { forwardGpc = false, onRefusal = refuse } = options;
  return async (request, response, next) => {
    try {
      const person = await identify(request);
      if (!person) throw new RefrainError("IDENTIFIERS_REQUIRED", "the request names no person");
      const gpc = splitHeader(request.headers["sec-gpc"], ",").includes("1");
      if (gpc && forwardGpc && (await client.reportSignal(person)).spooled) {
        throw new RefrainError("SIGNAL_SPOOLED", "the privacy signal is not in effect yet");
      }
      const answer = await client.check(person, purpose, gpc ? { gpc } : undefined);
      // A checker other than `Client` could resolve without an ALLOW.
      if (answer?.decision === "deny") throw new DeniedError(answer);
      if (answer?.decision !== "allow") throw invalidAnswer("the checker returned no decision");
      const { reason, revision, evaluatedAt } = answer;
      const { cookie } = request.headers;
      if (reason !== "essential" && cookieDenies(cookie, purpose, { signedIn: true })) {
        // The decision ID is omitted, because it would prove an ALLOW.
        const fields = { revision, evaluatedAt, decisionId: "" };
        throw new DeniedError({ decision: "deny", reason: "BROWSER_OPT_OUT", ...fields });
      }
      request.refrain = answer;
    } catch (error) {
      // The error is not passed to `next`, because a plain callback could ignore it and continue.
      try {
        await onRefusal(error, request, response);
      } catch (failure) {
        // Most callers ignore the returned promise, so a rejection would end the process.
        refuse(failure, request, response);
      }
      return;
    }
    next();
  };
}

function refuse(error: unknown, _request: unknown, response: GuardResponse | GuardSocket): void {
  const isForbidden =
    error instanceof DeniedError ||
    (error instanceof RefrainError &&
      error.reason.includes("IDENTIFIER") &&
      // An undeclared type is a mistake in the service or the settings.
      error.reason !== "IDENTIFIER_TYPE_UNDECLARED");
  if (!isForbidden) console.error("refrain: no decision:", String(error));
  const [status, text] = isForbidden ? [403, "Forbidden"] : [503, "Service Unavailable"];
  // Fastify wraps the response, and an `upgrade` listener has only a socket.
  const target = (response as { raw?: GuardResponse }).raw ?? (response as GuardResponse);
  if (target instanceof Duplex) {
    const close = () => target.destroy();
    target.on("error", close).end(`HTTP/1.1 ${status} ${text}\r\nconnection: close\r\n\r\n`, close);
  } else if (!target.headersSent) {
    target.writeHead(status, { "content-type": "text/plain", "cache-control": "no-store" });
    target.end(`${text}\n`);
  } else if (target instanceof ServerResponse && !target.writableEnded) {
    target.destroy();
  }
}

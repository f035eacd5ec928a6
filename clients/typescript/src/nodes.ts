import { readFile } from "node:fs/promises";
import http from "node:http";
import https from "node:https";
import { setTimeout as sleep } from "node:timers/promises";
import { createSecureContext, type SecureContext } from "node:tls";
import { fromResponse, invalidAnswer, invalidSetting, RefrainError, unanswered } from "./errors.js";
import { isObject, type Json, parse } from "./json.js";
import { CLIENT, warnUnknown } from "./options.js";
import type { ClientOptions } from "./types.js";
import { WarningLog } from "./warnings.js";

export const MAX_RESPONSE_LENGTH = 16 << 20;
/** A node's response to a plaintext request on a TLS port. */
const TLS_REQUIRED = "this port requires TLS: use https://";
const PLAINTEXT_HINT = "the TLS handshake failed: if this port does not use TLS, use http://";

export interface Request {
  method: string;
  /** The path below the namespace. */
  path: string;
  headers?: Record<string, string>;
  body?: Json;
  /** A `write` is safe to repeat and a `report` is not. The default is a read. */
  effect?: "write" | "report";
  abortSignal?: AbortSignal | undefined;
}

/** Returns a random delay that doubles with each round, up to one second. */
export function backoff(round: number): number {
  return Math.min(20 * 2 ** round, 1000) * (0.5 + Math.random() / 2);
}

function secureContext(tls: ClientOptions["tls"]): SecureContext {
  try {
    return createSecureContext(tls);
  } catch (error) {
    throw invalidSetting(`cannot use tls: ${(error as Error).message}`);
  }
}

function parseEndpoint(address: string, needsTls: boolean): URL {
  const text = address.includes("://") ? address.trim() : `http://${address.trim()}`;
  if (!/^https?:\/\/[^/?#@\s]+\/?$/.test(text) || !URL.canParse(text)) {
    throw invalidSetting("an endpoint must be https://host:port, http://host:port or host:port");
  }
  if (needsTls && !text.startsWith("https:")) {
    throw invalidSetting("with tls, every endpoint must begin with https://");
  }
  return new URL(text);
}

/** The connections to the nodes, with retries and failover. */
export class Nodes {
  readonly count: number;
  readonly deadlineMs: number;
  /** The time limit for one attempt, which leaves time for other nodes if one hangs. */
  readonly attemptMs: number;
  preferred = 0;
  readonly #endpoints: { url: URL; agent: http.Agent }[];
  readonly #options: ClientOptions;
  readonly #warnings = new WarningLog();
  #closed = false;

  constructor(options: ClientOptions) {
    warnUnknown("Client", options, CLIENT);
    const { endpoints = [], deadlineMs = 5000, tls } = options;
    const addresses = typeof endpoints === "string" ? endpoints.split(",") : endpoints;
    if (addresses.length === 0) throw invalidSetting("at least one endpoint is required");
    if (!(deadlineMs > 0 && deadlineMs <= 3_600_000)) {
      throw invalidSetting("deadlineMs must be above 0 and at most one hour");
    }
    if (options.token !== undefined && options.tokenFile !== undefined) {
      throw invalidSetting("token and tokenFile are mutually exclusive");
    }
    // Idle connections are closed before a node closes them, which it does after 75 seconds.
    const pool = { keepAlive: true, timeout: 50_000 };
    this.#endpoints = addresses.map((address) => {
      const url = parseEndpoint(address, tls !== undefined);
      const isTls = url.protocol === "https:";
      return {
        url,
        agent: isTls
          ? new https.Agent({ ...pool, secureContext: secureContext(tls) })
          : new http.Agent(pool),
      };
    });
    this.#options = { ...options };
    this.count = addresses.length;
    this.deadlineMs = deadlineMs;
    this.attemptMs = deadlineMs / Math.min(this.count, 3);
  }

  close(): void {
    this.#closed = true;
    for (const { agent } of this.#endpoints) agent.destroy();
  }

  /** Sends a request until it succeeds, fails permanently or reaches the deadline. */
  async call(request: Request, isValid: (body: Json) => boolean): Promise<Json> {
    const deadline = performance.now() + this.deadlineMs;
    // An attempt that starts later would probably time out and leave the outcome unknown.
    const latestStart = deadline - Math.min(250, this.deadlineMs / 4);
    const errors: RefrainError[] = [];
    for (let index = this.preferred; ; index = (index + 1) % this.count) {
      const limit = Math.min(this.attemptMs, deadline - performance.now());
      try {
        const body = await this.#attempt(index, request, Math.max(1, Math.ceil(limit)));
        if (isObject(body) && isValid(body)) {
          this.#warnings.record(body);
          return body;
        }
        throw invalidAnswer("the response is incomplete or did not come from a Refrain node");
      } catch (error) {
        if (!(error instanceof RefrainError)) throw error;
        errors.push(error);
        if (this.preferred === index && (error.temporary || error.reason === "ANSWER_INVALID")) {
          this.preferred = (index + 1) % this.count;
        }
        if (!error.temporary || (request.effect === "report" && error.outcome === "unknown")) break;
      }
      let pause = 0;
      if (errors.length % this.count === 0) {
        const requested = Math.min(...errors.slice(-this.count).map((one) => one.retryAfterMs));
        pause = Math.max(backoff(errors.length / this.count - 1), requested);
      }
      if (performance.now() + pause >= latestStart) break;
      // An abort ends the pause, and the next attempt reports it.
      if (pause > 0) await sleep(pause, null, { signal: request.abortSignal }).catch(() => {});
    }
    throw finalError(errors, request);
  }

  async #attempt(index: number, request: Request, limitMs: number): Promise<unknown> {
    const timeout = new AbortController();
    const timer = setTimeout(() => timeout.abort(), limitMs);
    const headers = { ...request.headers, "grpc-timeout": `${limitMs}m` };
    try {
      const response = await this.open(index, { ...request, headers }, timeout.signal);
      const text = await read(response).catch((error) => {
        throw interrupted(error, timeout.signal, request.abortSignal);
      });
      return parse(text);
    } finally {
      clearTimeout(timer);
    }
  }

  /** Sends a request to one node. Returns the response if its status is 200 or 202. */
  async open(index: number, request: Request, timeout: AbortSignal): Promise<http.IncomingMessage> {
    const headers = { ...request.headers, ...(await this.#authorization()) };
    const endpoint = this.#endpoints[index];
    const { abortSignal, method } = request;
    if (this.#closed || !endpoint) throw new RefrainError("CLOSED", "the client is closed");
    if (abortSignal?.aborted) throw new RefrainError("CANCELED", "the call was canceled");
    const { url, agent } = endpoint;
    const isTls = url.protocol === "https:";
    const namespace = encodeURIComponent(this.#options.namespace || "default");
    const body = request.body && JSON.stringify(request.body);
    const outgoing = (isTls ? https : http).request(url, {
      method,
      path: `/v1/${namespace}/${request.path}`,
      headers: body ? { ...headers, "content-type": "application/json" } : headers,
      agent,
    });
    const abort = (): void => void outgoing.destroy(new Error("aborted"));
    for (const signal of [timeout, abortSignal]) {
      signal?.addEventListener("abort", abort);
      outgoing.once("close", () => signal?.removeEventListener("abort", abort));
    }
    // A failure before the connection is established proves that no node received the request.
    let isConnected = false;
    outgoing.once("socket", (socket) => {
      isConnected = outgoing.reusedSocket;
      if (isConnected) return;
      socket.once(isTls ? "secureConnect" : "connect", () => {
        isConnected = true;
      });
    });
    try {
      const response = await new Promise<http.IncomingMessage>((resolve, reject) => {
        outgoing.once("response", resolve).on("error", reject);
        outgoing.once("close", () => reject(new Error("closed")));
        if (timeout.aborted) abort();
        else outgoing.end(body);
      });
      const { statusCode = 0 } = response;
      if (statusCode === 200 || statusCode === 202) return response;
      const text = await read(response);
      if (!isTls && statusCode === 400 && text.trim() === TLS_REQUIRED) {
        throw connectionFailed(url, TLS_REQUIRED);
      }
      throw fromResponse(statusCode, text, response.headers["retry-after"]);
    } catch (error) {
      if (isConnected || abortSignal?.aborted) throw interrupted(error, timeout, abortSignal);
      const { code, message } = error as NodeJS.ErrnoException;
      if (timeout.aborted) throw connectionFailed(url, "timed out");
      // A node without TLS closes the connection, and other servers respond in plaintext.
      const suggestsPlaintext =
        code === "ECONNRESET" || /wrong version number|packet length too long/.test(message);
      if (isTls && suggestsPlaintext) throw connectionFailed(url, `${code}; ${PLAINTEXT_HINT}`);
      throw connectionFailed(url, message || String(code));
    }
  }

  async #authorization(): Promise<Record<string, string>> {
    let { token, tokenFile } = this.#options;
    if (tokenFile !== undefined) {
      token = await readFile(tokenFile, "utf8").catch((error: NodeJS.ErrnoException) => {
        throw invalidSetting(`cannot read tokenFile: ${error.code}`);
      });
    }
    if (token === undefined) return {};
    if (!/^[!-~]+$/.test(token.trim())) {
      throw invalidSetting("the token must be printable ASCII without spaces");
    }
    return { authorization: `Bearer ${token.trim()}` };
  }
}

function connectionFailed(url: URL, cause: string): RefrainError {
  const message = `cannot connect to ${url.host}: ${cause}`;
  return new RefrainError("CONNECTION_FAILED", message, { temporary: true });
}

async function read(response: http.IncomingMessage): Promise<string> {
  let text = "";
  for await (const chunk of response.setEncoding("utf8")) {
    text += chunk;
    if (text.length > MAX_RESPONSE_LENGTH) throw invalidAnswer("the response is too large");
  }
  return text;
}

/** Converts a failure on an established connection. */
export function interrupted(
  error: unknown,
  timeout: AbortSignal,
  abortSignal: AbortSignal | undefined,
): RefrainError {
  if (error instanceof RefrainError) return error;
  if (abortSignal?.aborted) {
    return new RefrainError("CANCELED", "the call was canceled", { outcome: "unknown" });
  }
  if (timeout.aborted) return unanswered("CLIENT_DEADLINE", "timed out waiting for a response");
  const { code, message } = error as NodeJS.ErrnoException;
  return unanswered("CONNECTION_BROKEN", `connection lost: ${code ?? message}`);
}

/** Returns the last error that is not a timeout, with the outcome of all attempts. */
function finalError(errors: RefrainError[], request: Request): RefrainError {
  const informative = errors.findLast((one) => one.reason !== "CLIENT_DEADLINE");
  const error = informative ?? (errors[0] as RefrainError);
  if (!request.effect) {
    error.outcome = "not_applied";
  } else if (
    error.outcome === "not_applied" &&
    errors.some((one) => one.outcome !== error.outcome)
  ) {
    error.outcome = "unknown";
  }
  error.requestId = request.headers?.["idempotency-key"];
  return error;
}

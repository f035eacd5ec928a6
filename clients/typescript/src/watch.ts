import { setTimeout as sleep } from "node:timers/promises";
import { fromProblem, invalidAnswer, RefrainError, unanswered } from "./errors.js";
import { isObject, parse, toCamelCase } from "./json.js";
import { backoff, interrupted, MAX_RESPONSE_LENGTH, type Nodes } from "./nodes.js";
import type { Event, WatchOptions } from "./types.js";

const HEARTBEAT_MS = 1000;
const IDLE_TIMEOUT_MS = 3 * HEARTBEAT_MS;

/** Delivers each event once and in order, and resumes on another node after a failure. */
export interface Watch extends AsyncIterable<Event> {
  /** Ends the iteration. Leaving a `for await` loop also closes the watch. */
  close(): void;
}

/** Opens a watch, and returns once a node has accepted it. */
export async function openWatch(
  nodes: Nodes,
  query: URLSearchParams,
  options: WatchOptions,
): Promise<Watch> {
  const closer = new AbortController();
  const signal = AbortSignal.any([closer.signal, options.abortSignal ?? []].flat());
  query.set("heartbeat_ms", String(HEARTBEAT_MS));
  for (const purpose of [options.purposes ?? []].flat()) query.append("purpose", purpose);
  const items = follow(nodes, query, options.fromRevision ?? 0, signal);
  const first = await items.next();
  if (first.done) throw new RefrainError("CANCELED", "the call was canceled");
  const close = (): void => closer.abort();
  async function* events(): AsyncGenerator<Event> {
    try {
      if (first.value) yield first.value;
      for await (const event of items) {
        if (signal.aborted) return;
        if (event) yield event;
      }
    } finally {
      close();
    }
  }
  const iterator = events();
  return { close, [Symbol.asyncIterator]: () => iterator };
}

/** Yields each new event, and `undefined` for a heartbeat. */
async function* follow(
  nodes: Nodes,
  query: URLSearchParams,
  from: number,
  signal: AbortSignal,
): AsyncGenerator<Event | undefined, undefined> {
  let openBy = performance.now() + nodes.deadlineMs;
  let [failures, rejections] = [0, 0];
  for (let index = nodes.preferred; !signal.aborted; index = (index + 1) % nodes.count) {
    query.set("from", String(from));
    try {
      for await (const [kind, item] of stream(nodes, index, `changes?${query}`, signal)) {
        if (kind === "problem") throw fromProblem(item);
        // An unknown item could be an event, so it cannot be skipped.
        const isKnown = kind === "change" || kind === "heartbeat";
        if (!isKnown || !isObject(item) || typeof item.revision !== "number") {
          throw invalidAnswer("the watch returned an unknown item; upgrade the client");
        }
        const isNew = item.revision >= from;
        // Every connection starts with a heartbeat, which does not show that the node is healthy.
        if (isNew || item.sent_at) [failures, rejections] = [0, 0];
        [from, openBy] = [Math.max(from, item.revision + 1), Infinity];
        yield isNew && kind === "change" ? (toCamelCase(item) as Event) : undefined;
      }
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof RefrainError)) throw error;
      // Another node may retain more of the journal or have a newer revision.
      const isLocal = [409, 410].includes(error.status) && ++rejections < nodes.count;
      const pause = Math.max(backoff(failures++), Math.min(error.retryAfterMs, 60_000));
      if (!(error.temporary || isLocal) || performance.now() + pause >= openBy) throw error;
      // An abort ends the pause and the loop.
      await sleep(pause, null, { signal }).catch(() => {});
    }
  }
}

/** Yields the server-sent events of one connection, and always ends with an error. */
async function* stream(
  nodes: Nodes,
  index: number,
  path: string,
  abortSignal: AbortSignal,
): AsyncGenerator<[string, unknown]> {
  const timeout = new AbortController();
  let timer = setTimeout(() => timeout.abort(), nodes.attemptMs);
  try {
    const response = await nodes.open(index, { method: "GET", path, abortSignal }, timeout.signal);
    if (!response.headers["content-type"]?.startsWith("text/event-stream")) {
      throw invalidAnswer("the response did not come from a Refrain node");
    }
    let [buffer, kind, data] = ["", "", ""];
    for await (const chunk of response.setEncoding("utf8")) {
      // The timer does not run while the reader handles events.
      clearTimeout(timer);
      const lines = (buffer + chunk).split(/\r?\n/);
      buffer = lines.pop() ?? "";
      for (const line of lines) {
        if (line.startsWith("event:")) kind = line.slice(6).trim();
        if (line.startsWith("data:")) data += line.slice(5);
        if (line !== "") continue;
        if (data) yield [kind, parse(data)];
        [kind, data] = ["", ""];
      }
      if (buffer.length + data.length > MAX_RESPONSE_LENGTH) {
        throw invalidAnswer("an event is too large");
      }
      timer = setTimeout(() => timeout.abort(), IDLE_TIMEOUT_MS);
    }
    throw unanswered("CONNECTION_BROKEN", "the node closed the watch");
  } catch (error) {
    throw interrupted(error, timeout.signal, abortSignal);
  } finally {
    clearTimeout(timer);
    timeout.abort();
  }
}

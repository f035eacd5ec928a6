// Covers what is specific to this client. The shared behavior is in tests/conformance.

import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { PassThrough } from "node:stream";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { StubClient } from "refrain-client/testing";
import {
  account,
  Client,
  cookieDenies,
  DeniedError,
  email,
  guard,
  RefrainError,
} from "../dist/index.js";
import { Nodes } from "../dist/nodes.js";

const ada = email("ada@example.com");
const answer = (decision) => ({ decision, reason: "r", revision: 1, decision_id: "d" });
const change = { event_id: "e", revision: 2, received_at: "2100-01-01T00:00:00Z" };

async function listen(t, handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}`;
}

/** Starts a fake node that responds with `respond(path)`, and records its requests. */
async function fakeNode(t, respond) {
  const requests = [];
  const endpoints = await listen(t, async (request, response) => {
    requests.push({ headers: request.headers, body: await json(request) });
    response.end(JSON.stringify(await respond(request.url.split("/").at(-1))));
  });
  return { client: new Client({ endpoints, deadlineMs: 60_000 }), requests };
}

test("invalid settings are rejected", () => {
  for (const options of [
    { endpoints: [] },
    { endpoints: "ftp://node:1" },
    { endpoints: "node:7400/path" },
    { endpoints: "user:secret@node:7400" },
    { endpoints: "node:7400", tls: {} },
    { endpoints: "https://node:7400", tls: { cert: "invalid" } },
    { endpoints: "node:7400", deadlineMs: Number.NaN },
    { endpoints: "node:7400", token: "a", tokenFile: "b" },
  ]) {
    assert.throws(() => new Client(options), { reason: "SETTING_INVALID" });
  }
});

test("misspelled options are rejected before any request", async (t) => {
  const { client, requests } = await fakeNode(t, () => change);
  const error = { reason: "SETTING_INVALID", outcome: "not_applied", message: /option/ };
  for (const method of ["pageLink", "linkIdentifiers", "erasePerson"]) {
    for (const options of [true, null, [], t.signal, { forSite: true }, { namespace: "b" }]) {
      await assert.rejects(client[method]([ada], options), error);
    }
  }
  assert.throws(() => new Client({ endpoints: "node:7400", nameSpace: "b" }), error);
  assert.throws(() => guard(client, "sale", () => ada, { forwardGPC: true }), error);
  assert.throws(() => cookieDenies("", "sale", { signed_in: true }), error);
  assert.deepEqual(requests, []);
});

test("a wider options object still records a signal, with one warning", async (t) => {
  const { client, requests } = await fakeNode(t, () => change);
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  await client.reportSignal(ada, { "ada@example.com": true });
  await client.reportSignal(ada, { region: "DE" });
  assert.deepEqual([requests.length, mock.callCount()], [2, 1]);
  assert.match(mock.calls[0].arguments[0], /^reportSignal: unknown option; expected/);
});

test("a malformed identifier is never sent as another value", async (t) => {
  const { client, requests } = await fakeNode(t, () => answer("allow"));
  const malformed = [
    undefined,
    "ada",
    email(null),
    account(2 ** 60),
    account(1.5),
    email("\ud800"),
  ];
  await client.check([ada, ada, account(7), ...malformed], "sale");
  assert.deepEqual(requests[0].body.identifiers, [
    ada,
    { type: "account", value: "7" },
    { type: "invalid", value: "" },
  ]);
});

test("options and responses are converted, except for the receipt", async (t) => {
  const { client, requests } = await fakeNode(t, () => ({ ...change, receipt: { a_b: 1 } }));
  const evidence = { statement: "form", ipAddress: "192.0.2.1" };
  const options = { evidence, ifLastRevision: 0, validForDays: 3, requestId: "key" };
  const result = await client.optIn(ada, "sale", options);
  assert.deepEqual(requests[0].body, {
    identifiers: [ada],
    preferences: { sale: "in" },
    evidence: { statement: "form", ip_address: "192.0.2.1" },
    valid_for_days: 3,
  });
  const { headers } = requests[0];
  assert.deepEqual([headers["if-match"], headers["idempotency-key"]], ['"0"', "key"]);
  assert.deepEqual([result.eventId, result.receipt], ["e", { a_b: 1 }]);
  const time = Number.parseInt(client.newRequestId().replace("-", "").slice(0, 12), 16);
  assert.equal(time, Date.parse(change.received_at) + 1);
  const undated = client.optIn(ada, "sale", { evidence, expressedAt: new Date("never") });
  await assert.rejects(undated, { reason: "SETTING_INVALID" });
});

test("an unusable optional field does not lose an opt-out", async (t) => {
  const { client, requests } = await fakeNode(t, () => change);
  await client.optOut(ada, "sale", { region: null, expressedAt: new Date("never") });
  assert.deepEqual(requests[0].body, { identifiers: [ada], preferences: { sale: "out" } });
});

test("the guard does not reject after a response has started", async (t) => {
  t.mock.method(console, "error", () => {});
  const { client } = await fakeNode(t, () => answer("deny"));
  const response = { headersSent: true, writeHead: assert.fail };
  for (const onRefusal of [undefined, (error) => Promise.reject(error)]) {
    await guard(client, "sale", () => ada, { onRefusal })({ headers: {} }, response, assert.fail);
  }
});

test("a canceled write has an unknown outcome", async (t) => {
  const controller = new AbortController();
  const { client } = await fakeNode(t, () => new Promise(() => controller.abort()));
  const write = client.optOut(ada, "sale", { abortSignal: controller.signal });
  await assert.rejects(write, { reason: "CANCELED", outcome: "unknown" });
});

test("closing a watch ends a waiting loop", async (t) => {
  const endpoints = await listen(t, (_, response) => {
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.write('event: heartbeat\ndata: {"revision":4}\n\n');
  });
  const watch = await new Client({ endpoints }).watch();
  const next = watch[Symbol.asyncIterator]().next();
  watch.close();
  assert.equal((await next).done, true);
});

test("the guard admits a request only after an ALLOW", async (t) => {
  t.mock.method(console, "error", () => {});
  const fails = () => Promise.reject(new Error("no session"));
  for (const [check, signals, identify, status] of [
    [answer("allow"), change, () => ada, 200],
    [answer("deny"), change, () => ada, 403],
    [answer("maybe"), change, () => ada, 503],
    [answer("allow"), { in_force: false }, () => ada, 503],
    [answer("allow"), {}, () => ada, 503],
    [answer("allow"), change, () => undefined, 403],
    [answer("allow"), change, fails, 503],
  ]) {
    const { client } = await fakeNode(t, (path) => ({ check, signals })[path]);
    const middleware = guard(client, "sale", identify, { forwardGpc: true });
    const url = await listen(t, (req, res) => {
      middleware(req, res, () => res.end(req.refrain.decisionId));
    });
    const response = await fetch(url, { headers: { "sec-gpc": "1" } });
    assert.deepEqual([response.status, (await response.text()) === "d"], [status, status === 200]);
  }
});

test("the cookie matches the shared vectors", () => {
  const file = new URL("../../../tests/browser/cookies.json", import.meta.url);
  for (const vector of JSON.parse(readFileSync(file, "utf8"))) {
    const { cookie, allowed, denied, denied_if_anonymous: anonymous = [] } = vector;
    for (const purpose of [...allowed, ...denied]) {
      assert.deepEqual(
        [cookieDenies(cookie, purpose, { signedIn: true }), cookieDenies(cookie, purpose)],
        [denied.includes(purpose), [...denied, ...anonymous].includes(purpose)],
        `${purpose} with ${cookie}`,
      );
    }
  }
});

test("an oversized cookie denies every purpose", () => {
  const denies = (size) => cookieDenies(`refrain_choices=${"1~a-b-".padEnd(size, "0")}`, "sale");
  assert.deepEqual([denies(4096), denies(4097)], [false, true]);
});

test("the guard applies the cookie only to a nonessential ALLOW", async (t) => {
  for (const [decision, reason, value, denial] of [
    ["allow", "default_allow", "1~sale-b-5", "BROWSER_OPT_OUT"],
    ["allow", "default_allow", "1~sharing-b-5"],
    ["allow", "opted_in", "1~sale-a-5~sale-c-6"],
    ["allow", "essential", "1~*-b-5"],
    ["deny", "opted_out", "1~sale-i-5", "opted_out"],
    ["deny", "opted_out", "1~sale-b-5", "opted_out"],
  ]) {
    const { client } = await fakeNode(t, () => ({ ...answer(decision), reason }));
    const request = { headers: { cookie: ["a=b", `refrain_choices=${value}`] } };
    const [onRefusal, next] = [t.mock.fn(), t.mock.fn()];
    await guard(client, "sale", () => ada, { onRefusal })(request, {}, next);
    assert.deepEqual([next.mock.callCount(), "refrain" in request], [denial ? 0 : 1, !denial]);
    if (!denial) continue;
    const [error] = onRefusal.mock.calls[0].arguments;
    assert.ok(error instanceof DeniedError);
    assert.deepEqual([error.answer.decision, error.answer.reason], ["deny", denial]);
    assert.equal(error.answer.decisionId, decision === "deny" ? "d" : "");
  }
});

test("the guard forwards GPC if any value is 1", async (t) => {
  for (const [value, calls] of [
    ["0, 1", 2],
    ["1,0", 2],
    [["0", "1"], 2],
    ["0, 11", 1],
    [undefined, 1],
  ]) {
    const { client, requests } = await fakeNode(t, () => ({ ...answer("allow"), ...change }));
    const middleware = guard(client, "sale", () => ada, { forwardGpc: true });
    await middleware({ headers: { "sec-gpc": value } }, {}, () => {});
    assert.equal(requests.length, calls, String(value));
  }
});

test("the guard passes GPC to the check without recording it", async (t) => {
  for (const [value, gpc] of [
    ["1", true],
    ["0, 1", true],
    [["0", "1"], true],
    ["0, 11", undefined],
    [undefined, undefined],
  ]) {
    const { client, requests } = await fakeNode(t, () => answer("allow"));
    await guard(client, "sale", () => ada)({ headers: { "sec-gpc": value } }, {}, () => {});
    const sent = requests.map(({ body }) => body.gpc);
    assert.deepEqual(sent, [gpc], String(value));
  }
});

test("a check sends gpc only if it is true", async (t) => {
  const ok = answer("allow");
  const { client, requests } = await fakeNode(t, () => ({ ...ok, results: [{ ok }] }));
  for (const gpc of [true, false]) {
    await client.check(ada, "sale", { gpc });
    await client.checkMany([ada], "sale", { gpc });
  }
  const sent = requests.map(({ body }) => (body.items?.[0] ?? body).gpc);
  assert.deepEqual(sent, [true, true, undefined, undefined]);
});

test("the guard admits only a checker's explicit ALLOW", async () => {
  const purpose = "marketing.email";
  const allowing = () => new StubClient().allow(purpose);
  for (const [checker, expected, gpc] of [
    [new StubClient(), "STUB_UNCONFIGURED"],
    [new StubClient().allow("marketing"), "STUB_UNCONFIGURED"],
    [allowing().deny(purpose, [ada, account(7)]), "DeniedError"],
    [new StubClient().allow(purpose, ada), "STUB_UNCONFIGURED"],
    [allowing().deny(purpose, account(8)), "admitted"],
    [allowing().fail(purpose), "CONNECTION_FAILED"],
    [allowing(), "STUB_UNCONFIGURED", "1"],
    [allowing().onSignal("recorded"), "admitted", "1"],
    [allowing().onSignal("spooled"), "SIGNAL_SPOOLED", "1"],
    [{ check: async () => answer("deny") }, "DeniedError"],
    [{ check: async () => false }, "ANSWER_INVALID"],
  ]) {
    const seen = [];
    const onRefusal = (error) => seen.push(error.reason ?? error.name);
    const options = { onRefusal, forwardGpc: true };
    const middleware = guard(checker, purpose, () => [account(7), ada], options);
    await middleware({ headers: { "sec-gpc": gpc } }, {}, () => seen.push("admitted"));
    assert.deepEqual(seen, [expected]);
    if (gpc) assert.deepEqual(checker.signals, [[account(7), ada]]);
  }
});

test("the stub returns each configured result of a batch", async () => {
  const stub = new StubClient()
    .allow("sale")
    .fail("sale", ada, new RefrainError("OVERLOADED", "busy"));
  const results = await stub.checkMany([ada, account(7), []], "sale", { region: "DE" });
  const reasons = results.map((result) => (result.error ?? result.answer).reason);
  assert.deepEqual(reasons, ["OVERLOADED", "default_allow", "IDENTIFIERS_REQUIRED"]);
  assert.deepEqual(stub.checks[0], { person: ada, purpose: "sale", region: "DE" });
});

test("the stub rejects a missing or blank identifier", async () => {
  const stub = new StubClient().allow("sale").onSignal("recorded");
  for (const [person, reason] of [
    [[], "IDENTIFIERS_REQUIRED"],
    [undefined, "IDENTIFIER_INVALID"],
    [account(undefined), "IDENTIFIER_INVALID"],
    [account(""), "IDENTIFIER_INVALID"],
    [[ada, account(" \t")], "IDENTIFIER_INVALID"],
  ]) {
    const error = { name: "RefrainError", reason, status: 400, outcome: "not_applied" };
    await assert.rejects(stub.check(person, "sale"), error);
    await assert.rejects(stub.reportSignal(person), error);
  }
  await stub.check({ type: "email", sha256: "0".repeat(64) }, "sale");
  await stub.check({ type: "email", token: "t" }, "sale");
});

test("an erasure sends its options and rejects a preview response", async (t) => {
  const preview = { namespaces: ["default"], scope: "s", event_id: "", revision: 0 };
  const { client, requests } = await fakeNode(t, () => preview);
  const { scope } = await client.erasePerson(ada, { preview: true });
  const erasure = client.erasePerson(ada, { scope, relatedNamespaces: true, requestId: "key" });
  await assert.rejects(erasure, { reason: "ANSWER_INVALID", outcome: "unknown", requestId: "key" });
  assert.deepEqual(requests[1].body, { identifiers: [ada], scope, related_namespaces: true });
});

test("a TLS mismatch is named", async (t) => {
  const url = await listen(t, (_, response) => {
    response.writeHead(400).end("this port requires TLS: use https://\n");
  });
  const nodes = new Nodes({ endpoints: [url, url.replace("http", "https")] });
  for (const [index, message] of [/TLS.*use https:/, /TLS.*use http:/].entries()) {
    const attempt = nodes.open(index, { method: "GET", path: "" }, t.signal);
    await assert.rejects(attempt, { message, outcome: "not_applied" });
  }
});

const warning = (type) => ({ reason: "TYPE_UNKNOWN", identifier_type: type, message: type });

test("the warning log is bounded, and results keep their warnings", async (t) => {
  const warnings = Array.from({ length: 300 }, (_, index) => warning(`t${index}`));
  const { client } = await fakeNode(t, () => ({ ...answer("allow"), warnings }));
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  await client.check(ada, "sale");
  assert.equal((await client.check(ada, "sale")).warnings[299].identifierType, "t299");
  assert.equal(mock.callCount(), 257);
  assert.match(mock.calls[256].arguments[0], /not logged/);
});

test("malformed warnings do not change a decision", async (t) => {
  for (const warnings of [null, 7, {}, [null, "text"]]) {
    const { client } = await fakeNode(t, () => ({ ...answer("allow"), warnings }));
    assert.equal((await client.check(ada, "sale")).decision, "allow");
  }
});

test("the guard admits requests with a warning, and logs it once", async (t) => {
  const { client } = await fakeNode(t, () => ({ ...answer("allow"), warnings: [warning("x")] }));
  const { mock } = t.mock.method(process, "emitWarning", () => {});
  const [request, next] = [{ headers: {} }, t.mock.fn()];
  const guarded = guard(client, "sale", () => ada);
  await Promise.all([guarded(request, {}, next), guarded(request, {}, next)]);
  assert.deepEqual([next.mock.callCount(), mock.callCount()], [2, 1]);
  assert.equal(request.refrain.warnings[0].reason, "TYPE_UNKNOWN");
});

test("the guard logs an undeclared type and responds with 503", async (t) => {
  const error = new RefrainError("IDENTIFIER_TYPE_UNDECLARED", "undeclared");
  const { mock } = t.mock.method(console, "error", () => {});
  const guarded = guard(new StubClient().fail("sale", ada, error), "sale", () => ada);
  const url = await listen(t, (request, response) => guarded(request, response, assert.fail));
  assert.equal((await fetch(url)).status, 503);
  assert.match(mock.calls[0].arguments[1], /IDENTIFIER_TYPE_UNDECLARED/);
});

const denying = guard(new StubClient().deny("sale"), "sale", () => ada);

test("the guard refuses a WebSocket upgrade on its socket", async () => {
  const socket = new PassThrough();
  const events = Promise.all([once(socket, "data"), once(socket, "close")]);
  await denying({ headers: {} }, socket, assert.fail);
  assert.match(String((await events)[0]), /^HTTP\/1.1 403 Forbidden\r\n/);
});

test("the guard refuses through a Fastify reply", { timeout: 30_000 }, async (t) => {
  const url = await listen(t, (request, raw) => denying(request, { raw }, assert.fail));
  assert.equal((await fetch(url)).status, 403);
});

test("the guard aborts a refused response that has started", { timeout: 30_000 }, async (t) => {
  const url = await listen(t, (request, response) => {
    response.flushHeaders();
    denying(request, response, assert.fail);
  });
  await assert.rejects(fetch(url).then((response) => response.text()));
});

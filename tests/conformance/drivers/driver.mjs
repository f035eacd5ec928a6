// Runs the conformance suite's calls with the TypeScript client. See ../README.md.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Client, DeniedError, RefrainError } from "refrain-client";

const settings = JSON.parse(process.argv[2]);
const client = new Client({
  endpoints: settings.endpoints,
  deadlineMs: settings.deadline_ms,
  service: "conformance",
  namespace: settings.namespace,
  tokenFile: settings.token_file,
  tls: settings.ca_file && { ca: readFileSync(settings.ca_file, "utf8") },
});
let events;
const warnings = [];

function noted(response) {
  for (const one of response.warnings ?? []) {
    warnings.push([one.reason, one.identifierType, one.nearestType ?? ""]);
  }
  return response;
}

function decision(answer) {
  return { result: noted(answer).decision };
}

function failure(error) {
  if (error instanceof DeniedError) return decision(error.answer);
  if (!(error instanceof RefrainError)) throw error;
  const { reason, outcome, message, recordedIdentifiers: recorded } = error;
  return { result: "error", reason, outcome, message, recorded };
}

async function run({
  call,
  identifiers: id,
  purpose,
  min_revision: minRevision,
  from,
  ...options
}) {
  const ok = (value) => ({ result: "ok", value });
  switch (call) {
    case "check":
      return decision(await client.check(id, purpose, { minRevision, gpc: options.gpc }));
    case "batch": {
      const results = await client.checkMany(id, purpose, { minRevision });
      const replies = results.map((one) =>
        one.allowed ? decision(one.answer) : failure(one.error),
      );
      return { results: replies.map((one) => one.result) };
    }
    case "opt_out":
      return ok(noted(await client.optOut(id, purpose)).revision);
    case "opt_in":
      return ok(noted(await client.optIn(id, purpose, { evidence: "form" })).revision);
    case "preferences":
      return ok(noted(await client.preferences(id)).preferences.map((one) => one.purpose));
    case "regions": {
      const { regions = [], decisions } = await client.preferences(id);
      return ok([
        regions,
        decisions.filter((one) => one.dependsOnRegion).map((one) => one.purpose),
      ]);
    }
    case "unchanged_groups":
      return ok((await client.erasePerson(id, { preview: true })).unchangedGroups);
    case "link":
      return ok(await client.unsubscribeLink(id, purpose));
    case "site_link":
    case "page_link": {
      const method = call === "site_link" ? "siteLink" : "pageLink";
      const { path, expiresAt } = await client[method](id, options);
      return ok([path, Date.parse(expiresAt) / 1000]);
    }
    case "link_identifiers":
      return ok(noted(await client.linkIdentifiers(id, options)).changed);
    case "erase": {
      const { identifierTypes, confirmation } = await client.erasePerson(id, options);
      return ok([identifierTypes.length, Boolean(confirmation)]);
    }
    case "signal":
      return ok(noted(await client.reportSignal(id)).spooled ? "spooled" : null);
    case "report":
      return ok((await client.reportProcessing([{ person: id, purpose }])).violations.length);
    case "watch": {
      const watch = await client.watch({ fromRevision: from, purposes: purpose });
      events = watch[Symbol.asyncIterator]();
      return ok();
    }
    case "next":
      for (;;) {
        const { value } = await events.next();
        if (value.kind === "opt_out") return ok(value.revision);
      }
    default:
      throw new Error(`unknown call ${call}`);
  }
}

for await (const line of createInterface({ input: process.stdin })) {
  const reply = await run(JSON.parse(line)).catch(failure);
  // Process warnings are printed on the next tick, and must precede the reply.
  await new Promise(setImmediate);
  console.log(JSON.stringify({ ...reply, warnings: warnings.splice(0) }));
}

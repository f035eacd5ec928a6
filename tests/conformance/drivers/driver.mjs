// Runs the conformance suite's calls with the TypeScript client. See ../README.md.

import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { Client, DeniedError, email, RefrainError } from "refrain-client";

const settings = JSON.parse(process.argv[2]);
const client = new Client({
  endpoints: settings.endpoints,
  deadlineMs: settings.deadline_ms,
  service: "conformance",
  tokenFile: settings.token_file,
  tls: settings.ca_file && { ca: readFileSync(settings.ca_file, "utf8") },
});
let events;

function failure(error) {
  if (error instanceof DeniedError) return { result: "deny" };
  if (!(error instanceof RefrainError)) throw error;
  return { result: "error", reason: error.reason, outcome: error.outcome, message: error.message };
}

async function run({ call, person, people, purpose, min_revision: minRevision, from, ...options }) {
  const ok = (value) => ({ result: "ok", value });
  const id = email(person);
  switch (call) {
    case "check":
      await client.check(id, purpose, { minRevision });
      return { result: "allow" };
    case "batch": {
      const results = await client.checkMany(people.map(email), purpose, { minRevision });
      return { results: results.map((one) => (one.allowed ? "allow" : failure(one.error).result)) };
    }
    case "opt_out":
      return ok((await client.optOut(people.length ? people.map(email) : id, purpose)).revision);
    case "opt_in":
      return ok((await client.optIn(id, purpose, { evidence: "form" })).revision);
    case "preferences":
      return ok((await client.preferences(id)).preferences.map((one) => one.purpose));
    case "link":
      return ok(await client.unsubscribeLink(id, purpose));
    case "site_link":
    case "page_link": {
      const method = call === "site_link" ? "siteLink" : "pageLink";
      const { path, expiresAt } = await client[method](id, options);
      return ok([path, Date.parse(expiresAt) / 1000]);
    }
    case "link_identifiers":
      return ok((await client.linkIdentifiers(people.map(email))).changed);
    case "erase": {
      const { identifierTypes, confirmation } = await client.erasePerson(id, options);
      return ok([identifierTypes.length, Boolean(confirmation)]);
    }
    case "signal":
      return ok((await client.reportSignal(id)).spooled ? "spooled" : null);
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
  console.log(JSON.stringify(await run(JSON.parse(line)).catch(failure)));
}

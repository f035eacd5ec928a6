import { isObject } from "./json.js";

const MAX_WARNINGS = 256;

/** Emits a process warning for the first warning with each reason and identifier type. */
export class WarningLog {
  readonly #logged = new Set<string>();

  record(response: unknown): void {
    if (!isObject(response)) return;
    const { results, warnings } = response;
    if (Array.isArray(results)) for (const item of results) this.record(item?.ok);
    if (!Array.isArray(warnings)) return;
    for (const { reason, identifier_type, message } of warnings.filter(isObject)) {
      // This is normal for a service that sends the same identifiers in checks and writes.
      if (reason === "GROUP_UNCHANGED") continue;
      const key = `${reason} ${identifier_type}`;
      if (this.#logged.has(key) || this.#logged.size === MAX_WARNINGS) continue;
      this.#logged.add(key);
      process.emitWarning(`${message} (${reason})`, "RefrainWarning");
      if (this.#logged.size === MAX_WARNINGS) {
        const notice = "further identifier warnings are not logged; run `refrain doctor`";
        process.emitWarning(notice, "RefrainWarning");
      }
    }
  }
}

/** A raw value, the hex SHA-256 hash of a normalized value, or a subject token. */
export type Identifier =
  | { type: string; value: string }
  | { type: string; sha256: string }
  | { type: string; token: string };

/** One identifier, or up to 16 identifiers of the same person. */
export type Person = Identifier | readonly Identifier[];

export function email(value: string): Identifier {
  return { type: "email", value };
}

export function phone(value: string): Identifier {
  return { type: "phone", value };
}

export function device(value: string): Identifier {
  return { type: "device", value };
}

export function account(value: string | number | bigint): Identifier {
  // A larger number has been rounded, so it would identify someone else.
  const isExact = typeof value === "bigint" || Number.isSafeInteger(value);
  return { type: "account", value: isExact ? String(value) : (value as string) };
}

const INVALID: Identifier = { type: "invalid", value: "" };

/**
 * Removes exact duplicates, and replaces malformed identifiers with an empty one. The node rejects
 * that identifier, but still decides the rest of a batch and records an opt-out for the others.
 */
export function identifiers(person: Person): Identifier[] {
  const all = [person].flat().map((identifier) => {
    const fields = Object.entries(identifier ?? {});
    const isValid = fields.every(
      ([name, value]) =>
        /^(type|value|sha256|token)$/.test(name) &&
        typeof value === "string" &&
        value.length <= 512 &&
        (name === "sha256" ? /^[0-9a-f]{64}$/i.test(value) : !/\p{Surrogate}/u.test(value)),
    );
    return isValid && fields.length === 2 && "type" in identifier ? identifier : INVALID;
  });
  return [...new Map(all.map((identifier) => [JSON.stringify(identifier), identifier])).values()];
}

/** Converts positions in `identifiers(person)`, which has no duplicates, to those in `person`. */
export function originalPositions(person: Person, sent: number[]): number[] {
  const unique = identifiers(person);
  const selected = new Set(sent.map((position) => JSON.stringify(unique[position - 1])));
  const all: readonly Identifier[] = Array.isArray(person) ? person : [person];
  return all.flatMap((one, index) =>
    selected.has(JSON.stringify(identifiers([one])[0])) ? index + 1 : [],
  );
}

export type Json = Record<string, unknown>;

export function isObject(value: unknown): value is Json {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns `undefined` for invalid JSON. */
export function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Converts a response's field names to camel case. A receipt is signed, so it is not changed. */
export function toCamelCase(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(toCamelCase);
  if (!isObject(value)) return value;
  const fields = Object.entries(value).map(([name, field]) => [
    name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase()),
    name === "receipt" ? field : toCamelCase(field),
  ]);
  return Object.fromEntries(fields);
}

/** Converts the names of an object's own fields to snake case, and omits null values. */
export function toSnakeCase(value: object): Json {
  const fields = Object.entries(value).map(([name, field]) => [
    name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
    field ?? undefined,
  ]);
  return Object.fromEntries(fields);
}

export { Client } from "./client.js";
export { cookieDenies } from "./cookie.js";
export { DeniedError, type Outcome, RefrainError } from "./errors.js";
export { account, device, email, type Identifier, type Person, phone } from "./identifier.js";
export {
  type Checker,
  type GuardOptions,
  type GuardRequest,
  type GuardResponse,
  guard,
} from "./middleware.js";
export type * from "./types.js";
export type { Watch } from "./watch.js";

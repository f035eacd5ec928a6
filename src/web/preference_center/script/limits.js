// Time and size limits. The bundler inlines constants only from a module without imports.

export const HAND_OFF_TIMEOUT_MS = 30_000;
export const ACTIVATION_MS = 6_000;
export const MAX_COOKIE_LENGTH = 4_000;
export const MAX_AGE_SECONDS = 400 * 86_400;
export const LINK_AGE_SECONDS = 86_400;
export const POLL_MS = 1_000;
/** The time that the caller of `choose` has to react before the page reloads. */
export const RELOAD_DELAY_MS = 100;
export const RELOAD_TIMEOUT_MS = 3_000;
export const MAX_FUTURE_MS = 60_000;
export const CONSENT_MS = 365 * 86_400_000;
export const DEFAULTS_REFRESH_MS = 60_000;
export const DEFAULTS_TRUSTED_MS = 120_000;
export const STREAM_TRUSTED_MS = 15_000;
export const HIDDEN_POLL_MS = 30_000;
export const RETRY_MS = 15_000;
/** How long an external script may delay the scripts that follow it. */
export const LOAD_TIMEOUT_MS = 10_000;
export const MAX_QUEUED = 32;
export const MAX_QUEUED_MS = 30 * 86_400_000;
export const MAX_UPLOAD_PURPOSES = 64;
export const UPLOAD_TIMEOUT_MS = 15_000;
export const UPLOAD_RETRY_MS = 5_000;

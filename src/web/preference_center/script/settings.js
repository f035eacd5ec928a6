// The settings in the attributes of the script tag.

const { dataset, src, nonce } = /** @type {HTMLScriptElement} */ (document.currentScript);

/** @type {(text: string | undefined) => string[]} */
export const words = (text) => text?.match(/[^\s,]+/g) ?? [];

export const [navigation] = /** @type {PerformanceNavigationTiming[]} */ (
  performance.getEntriesByType("navigation")
);

const warnings = new Set();

/** @type {(message: string) => void} */
export const warnOnce = (message) => {
  if (!warnings.has(message)) console.warn(`Refrain: ${message}`);
  warnings.add(message);
};

/** @type {(json: string | undefined) => Record<string, string>} */
const parse = (json) => {
  try {
    return JSON.parse(json || "{}");
  } catch {
    if (json !== "off") warnOnce(`invalid JSON: ${json}`);
    return {};
  }
};

const advertising = "advertising.targeted sale sharing";

export const settings = {
  /** The URL of `/u/` on the node. */
  base: new URL(dataset.endpoint?.replace(/\/*$/, "/u/") ?? ".", src || location.href),
  link: dataset.link,
  namespace: dataset.namespace || "default",
  query: `region=${encodeURIComponent(dataset.region ?? "")}`,
  domain: dataset.domain,
  reload: dataset.reload !== "false",
  nonce,
  /** @type {Record<string, string>} The trackers' cookie names by purpose. */
  cookies: parse(dataset.cookies),
  consentMode: dataset.consentMode,
  /** @type {Record<string, string>} The purposes that each vendor's consent type requires. */
  consentTypes: {
    ad_storage: advertising,
    ad_user_data: advertising,
    ad_personalization: advertising,
    analytics_storage: "analytics",
    personalization_storage: "personalization",
    meta: advertising,
    ...parse(dataset.consentMode),
  },
};

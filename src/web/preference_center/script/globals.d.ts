/** The texts of the controls in the fallback language, which the node inserts. */
declare const TEXTS: Record<string, string>;

/** The API of `window.refrain`. */
interface RefrainApi {
  allows(purpose: string): boolean;
  optOut(...purposes: (string | string[])[]): Promise<void>;
  choose(
    choices: Record<string, boolean> | Map<string, boolean>,
    options?: { overrideGpc?: boolean },
  ): Promise<{ ignored: string[] }>;
  connectBanner: typeof import("./banner.js").connectBanner;
  setLink(link?: string | null): void;
  onOptIn?: (purposes: string[], expressedAt: string) => unknown;
}

interface TrustedTypePolicy {
  createScript(text: string): string;
  createScriptURL(url: string): string;
}

interface Window {
  refrain?: RefrainApi;
  dataLayer?: unknown[];
  fbq?: ((...command: string[]) => void) & { callMethod?: unknown; queue?: string[][] };
  trustedTypes?: { createPolicy(name: string, rules: TrustedTypePolicy): TrustedTypePolicy };
}

interface PerformanceNavigationTiming {
  readonly deliveryType?: string;
}

interface Navigator {
  readonly globalPrivacyControl?: boolean;
}

// Runs in an isolated world of every frame, where the site's scripts cannot observe it.

/**
 * Returns the root and every open shadow root below it.
 * @param {Document | ShadowRoot} root
 * @returns {(Document | ShadowRoot)[]}
 */
function roots(root) {
  const hosts = [...root.querySelectorAll("*")];
  return [root, ...hosts.flatMap((host) => (host.shadowRoot ? roots(host.shadowRoot) : []))];
}

/** @param {string} selector */
function visible(selector) {
  return roots(document)
    .flatMap((root) => [...root.querySelectorAll(selector)])
    .filter((element) => {
      const { width, height } = element.getBoundingClientRect();
      return width > 0 && height > 0 && element.checkVisibility({ visibilityProperty: true });
    });
}

/**
 * Returns the first visible element for a CSS selector, or for `text=LABEL`.
 * @param {string} selector
 * @param {boolean} isPartial Whether the label may be part of a longer text.
 * @returns {Element | undefined}
 */
export function locate(selector, isPartial) {
  if (innerWidth === 0) return undefined;
  if (!selector.startsWith("text=")) return visible(selector)[0];
  /** @param {string} text */
  const normalize = (text) => text.replace(/\s+/g, " ").trim().toLowerCase();
  const label = normalize(selector.slice(5));
  /** @param {Element} element */
  const matches = (element) => {
    if (!(element instanceof HTMLElement)) return false;
    const text = normalize(element instanceof HTMLInputElement ? element.value : element.innerText);
    return isPartial ? text.includes(label) : text === label;
  };
  const controls = visible("button, a, input, label, summary, [role=button]");
  return controls.find(matches) ?? visible("body, body *, :host *").reverse().find(matches);
}

/**
 * Focuses a field and selects its contents, or chooses the option of a list.
 * @param {Element} element
 * @param {string} text
 * @returns {"focused" | "chosen" | "invalid"}
 */
export function prepareField(element, text) {
  if (element instanceof HTMLSelectElement) {
    const option = [...element.options].find(({ label, value }) => [label, value].includes(text));
    if (!option) return "invalid";
    option.selected = true;
    for (const type of ["input", "change"]) {
      element.dispatchEvent(new Event(type, { bubbles: true }));
    }
    return "chosen";
  }
  if (!(element instanceof HTMLElement && element.matches(":read-write"))) return "invalid";
  element.focus();
  document.execCommand("selectAll");
  return element.matches(":focus") ? "focused" : "invalid";
}

/** Scrolls through the page and back, which loads lazy frames and pixels. */
export async function scrollThrough() {
  // Observers are notified after a frame has been rendered.
  const rendered = () => new Promise((resolve) => requestAnimationFrame(() => setTimeout(resolve)));
  const panes = [...document.querySelectorAll("*")].filter(
    (element) =>
      element.scrollHeight > element.clientHeight &&
      (element === document.scrollingElement ||
        /auto|scroll/.test(getComputedStyle(element).overflowY)),
  );
  for (let stop = 1; stop <= 50; stop++) {
    let hasMoved = false;
    for (const pane of panes) {
      const top = stop * Math.max(pane.clientHeight, pane.scrollHeight / 50);
      hasMoved ||= top < pane.scrollHeight;
      pane.scrollTo({ top, behavior: "instant" });
    }
    if (!hasMoved) break;
    await rendered();
  }
  for (const element of visible("[loading=lazy]")) element.setAttribute("loading", "eager");
  for (const pane of panes) pane.scrollTo({ top: 0, behavior: "instant" });
}

export function fastForward() {
  dispatchEvent(new Event("refrain-fast-forward"));
}

export function markTimers() {
  dispatchEvent(new Event("refrain-mark-timers"));
}

/** Returns whether the short timers from before `markTimers` have run. */
export function haveTimersRun() {
  return dispatchEvent(new Event("refrain-check-timers", { cancelable: true }));
}

export function announceClosing() {
  dispatchEvent(new Event("refrain-hide"));
  document.dispatchEvent(new Event("visibilitychange", { bubbles: true }));
  dispatchEvent(new PageTransitionEvent("pagehide"));
}

/** Returns the start of each value in local and session storage. */
export function storedValues() {
  const values = [localStorage, sessionStorage].flatMap(Object.values).slice(0, 500);
  return values.map((value) => value.slice(0, 2000)).join(" ");
}

/**
 * Hides form input, email addresses, long numbers and the given values before a screenshot.
 * @param {string[]} secrets
 */
export function mask(secrets) {
  const literals = secrets.map((secret) => secret.replace(/[^\p{L}\p{N}]/gu, "."));
  const generic = [
    String.raw`\S{1,64}@[\w-]+\.\S+`,
    String.raw`\S{0,64}\d{5}\S*|\d[\d ().-]{8,30}\d`,
  ];
  const pattern = new RegExp([...generic, ...literals].join("|"), "giu");
  for (const root of roots(document)) {
    const fields = "input:not([type=submit], [type=button]), textarea, select";
    for (const field of root.querySelectorAll(fields)) {
      if (field instanceof HTMLElement) field.style.setProperty("-webkit-text-security", "disc");
    }
    const walker = document.createTreeWalker(root, NodeFilter.SHOW_TEXT);
    for (let node = walker.nextNode(); node; node = walker.nextNode()) {
      if (node.parentElement?.matches("script, style")) continue;
      const masked = node.nodeValue?.replace(pattern, "•••") ?? "";
      if (masked !== node.nodeValue) node.nodeValue = masked;
    }
  }
}

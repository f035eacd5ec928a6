// Runs in every frame before the site's scripts, and in every worker.

export function enableGpc() {
  Object.defineProperty(Object.getPrototypeOf(navigator), "globalPrivacyControl", {
    get: () => true,
    configurable: true,
    enumerable: true,
  });
}

/**
 * Reports the name of each cookie that a script writes, with the script's URL.
 * @param {(message: string) => void} report
 */
export function traceCookies(report) {
  const original = Object.getOwnPropertyDescriptor(Document.prototype, "cookie");
  Object.defineProperty(Document.prototype, "cookie", {
    ...original,
    /** @param {string} value */
    set(value) {
      original?.set?.call(this, value);
      const pair = String(value).split(";")[0]?.trim() ?? "";
      // A deletion or a rejected write leaves no cookie with this value.
      if (!original?.get?.call(this).split("; ").includes(pair)) return;
      const name = pair.split("=")[0];
      const script = /(https?:\/\/\S+?):\d+:\d+/.exec(new Error().stack ?? "")?.[1];
      report(JSON.stringify({ name, script }));
    },
  });
}

/** On request, makes the document report that it is hidden. */
export function allowHiding() {
  addEventListener("refrain-hide", () => {
    Reflect.defineProperty(document, "visibilityState", { value: "hidden" });
    Reflect.defineProperty(document, "hidden", { value: true });
  });
}

/**
 * On request, runs the timers that would be due within a minute, to expose delayed trackers, and
 * reports whether the timeouts of less than a second have run.
 */
export function trackTimers() {
  /** @type {Map<number, { due: number, run: () => void }>} */
  const pending = new Map();
  const { setTimeout: start, clearTimeout: stop } = window;
  const now = performance.now.bind(performance);
  let lastShortDue = 0;
  let marks = 0;
  for (const name of /** @type {const} */ (["setTimeout", "setInterval"])) {
    window[name] = new Proxy(window[name], {
      apply(original, _, [handler, delay, ...rest]) {
        const id = original.call(window, handler, delay, ...rest);
        const repeats = name === "setInterval";
        const due = now() + (Number(delay) || 0);
        if (!repeats && delay < 1000) lastShortDue = Math.max(lastShortDue, due);
        if (typeof handler === "function" && (repeats || delay >= 1000)) {
          const run = () => {
            if (!pending.delete(id) || (!repeats && due <= now())) return;
            if (!repeats) stop(id);
            handler(...rest);
          };
          pending.set(id, { due, run });
        }
        return id;
      },
    });
  }
  for (const name of /** @type {const} */ (["clearTimeout", "clearInterval"])) {
    window[name] = new Proxy(window[name], {
      apply(original, _, [id]) {
        pending.delete(id);
        original.call(window, id);
      },
    });
  }
  // Timers run in order, so this one follows those that are pending.
  addEventListener("refrain-mark-timers", () => {
    marks++;
    start(() => marks--, Math.max(lastShortDue - now(), 0) + 5);
  });
  addEventListener("refrain-check-timers", (event) => marks > 0 && event.preventDefault());
  addEventListener("refrain-fast-forward", () => {
    const timers = [...pending.values()].filter((timer) => timer.due < now() + 60_000);
    for (const timer of timers.sort((a, b) => a.due - b.due)) start(timer.run);
  });
}

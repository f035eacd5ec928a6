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

/** On request, runs the timers that would be due within a minute, to expose delayed trackers. */
export function trackTimers() {
  /** @type {Map<number, { due: number, run: () => void }>} */
  const pending = new Map();
  const { setTimeout: start, clearTimeout: stop } = window;
  const now = performance.now.bind(performance);
  for (const name of /** @type {const} */ (["setTimeout", "setInterval"])) {
    window[name] = new Proxy(window[name], {
      apply(original, _, [handler, delay, ...rest]) {
        const id = original.call(window, handler, delay, ...rest);
        if (typeof handler === "function" && delay >= 1000) {
          const repeats = name === "setInterval";
          const due = now() + Number(delay);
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
  addEventListener("refrain-fast-forward", () => {
    const timers = [...pending.values()].filter((timer) => timer.due < now() + 60_000);
    for (const timer of timers.sort((a, b) => a.due - b.due)) start(timer.run);
  });
}

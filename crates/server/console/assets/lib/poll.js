// Repeated work that ends with its page and rests while nobody can see it.

/**
 * Resolves after `ms`, or when `signal` aborts.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @returns {Promise<void>}
 */
export function sleep(ms, signal) {
  return new Promise((resolve) => {
    const wake = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", wake);
      resolve();
    };
    const timer = setTimeout(wake, ms);
    signal.addEventListener("abort", wake);
  });
}

/**
 * Runs `step` with pauses of `ms`, the first time after a pause.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @param {() => unknown} step
 */
export async function repeat(ms, signal, step) {
  while (!signal.aborted) {
    await sleep(ms, signal);
    while (document.hidden)
      await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
    if (!signal.aborted) await step();
  }
}

/**
 * A function that gives a new signal at each call and aborts the one before. All end with `parent`.
 * @param {AbortSignal} parent
 */
export function latestOnly(parent) {
  let current = new AbortController();
  parent.addEventListener("abort", () => current.abort());
  return () => {
    current.abort();
    current = new AbortController();
    if (parent.aborted) current.abort();
    return current.signal;
  };
}

// Waits for conditions. The deadline only ends a failing test, so it is long enough for a busy machine.

import { setTimeout as sleep } from "node:timers/promises";

export const PATIENCE_MS = 60_000;

/** Calls `probe` until its result is truthy, and returns that result. An exception counts as "not yet". */
export async function until<T>(
  what: string,
  probe: () => T | Promise<T>,
  patienceMs = PATIENCE_MS,
): Promise<NonNullable<T>> {
  const deadline = performance.now() + patienceMs;
  for (let pauseMs = 20; ; pauseMs = Math.min(2 * pauseMs, 400)) {
    let cause: unknown;
    try {
      const result = await probe();
      if (result) return result;
    } catch (error) {
      cause = error;
    }
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${what}`, { cause });
    await sleep(pauseMs);
  }
}

// The node's clock, pauses, and work that must not overlap.

const SKEW_IGNORED_MS = 10_000;
let skew = 0;

/** The time on the node. Its clock may be wrong, but ages are right only by that clock. */
export const nodeTime = () => Date.now() + skew;

export function noteClock(dateHeader: string | null) {
  const ahead = Date.parse(dateHeader ?? "") - Date.now();
  skew = Math.abs(ahead) > SKEW_IGNORED_MS ? ahead : 0;
}

export const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

const BURST_MS = 100;
const PAUSE_MAX_MS = 2000;

/** Returns a function that starts `work` at once. Calls during a run, or just after it, cause one further run. */
export function coalesce(work: () => Promise<void>): () => void {
  let wanted = false;
  let running = false;
  async function run() {
    running = true;
    while (wanted) {
      wanted = false;
      const start = performance.now();
      await work();
      // Expensive reads take at most half of the node's time.
      await sleep(Math.min(Math.max(BURST_MS, performance.now() - start), PAUSE_MAX_MS));
    }
    running = false;
  }
  return () => {
    wanted = true;
    if (!running) void run();
  };
}

// Pauses, and work that must not overlap.

export const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

const BURST_MS = 100;

/** Returns a function that starts `work` at once. Calls during a run, or just after it, cause one further run. */
export function coalesce(work: () => Promise<void>): () => void {
  let wanted = false;
  let running = false;
  async function run() {
    running = true;
    while (wanted) {
      wanted = false;
      await work();
      await sleep(BURST_MS);
    }
    running = false;
  }
  return () => {
    wanted = true;
    if (!running) void run();
  };
}

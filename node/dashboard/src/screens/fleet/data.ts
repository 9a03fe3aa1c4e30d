// The status of sites is not replicated, so no event announces it. The screens read it at an interval.
import { useState } from "preact/hooks";
import { read } from "../../api/client";
import { useQuery } from "../../state/query";

const INTERVAL_MS = 2000;
/** Each further step of this many rows adds one interval. */
const ROWS_PER_INTERVAL = 2000;

/** Reads `path` again and again; less often if the answer is long. */
export function useStatus<T>(path: string, namespace: string, rows: (data: T) => number) {
  const [steps, setSteps] = useState(1);
  async function load() {
    const data = await read<T>(path, { namespace });
    setSteps(1 + Math.floor(rows(data) / ROWS_PER_INTERVAL));
    return data;
  }
  return useQuery(path, load, { everyMs: steps * INTERVAL_MS });
}

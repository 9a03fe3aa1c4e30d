// Follows a log. After a lost connection or in a tab that was hidden, it reads the log anew: the nodes'
// clocks differ, so no time is safe to continue from.
import { useEffect, useState } from "preact/hooks";
import { type Call, lines, messageOf, send } from "../api/client";
import { nodeTime } from "../lib/timing";
import { isVisible } from "../state/browser";
import { nameOfNode } from "../state/cluster";
import { isConnected } from "../state/connection";
import { type Block, type Line, append } from "./buffer";

export interface Source {
  path: string;
  namespace: string;
  query?: Call["query"];
}

interface Log {
  blocks: Block[];
  /** The host names of nodes that do not answer. */
  missing: string[];
  phase: "loading" | "live" | "ended";
  error?: string;
}

/** The stream does not mark the end of the old lines. After this silence, the log counts as empty. */
const EMPTY_AFTER_MS = 800;

function withLines(log: Log, batch: Line[]): Log {
  const missing = new Set(log.missing);
  for (const line of batch) {
    const node = nameOfNode(line.NodeID) ?? line.NodeHostname;
    if (line.Error) missing.add(node);
    else missing.delete(node);
  }
  return {
    ...log,
    missing: [...missing],
    blocks: append(
      log.blocks,
      batch.filter((it) => !it.Error),
    ),
  };
}

/** The arguments are read when the stream opens: give the component a key that changes with them. */
export function useLog({ path, namespace, query }: Source, rangeMs?: number) {
  const [log, setLog] = useState<Log>({ blocks: [], missing: [], phase: "loading" });
  const [attempt, setAttempt] = useState(0);
  const isActive = isVisible.value && isConnected.value;

  useEffect(() => {
    if (!isActive) return;
    const stop = new AbortController();
    const update = (fields: Partial<Log>) => {
      if (!stop.signal.aborted) setLog((old) => ({ ...old, ...fields }));
    };
    let timer: number | undefined;

    async function follow() {
      const since = rangeMs && new Date(nodeTime() - rangeMs).toISOString();
      const response = await send("GET", path, {
        namespace,
        signal: stop.signal,
        query: { ...query, since, follow: true, stale: true },
      });
      update({ error: undefined, missing: [], blocks: [], phase: "loading" });
      timer = setTimeout(() => update({ phase: "live" }), EMPTY_AFTER_MS);
      for await (const batch of lines<Line>(response)) {
        setLog((old) => withLines(old, batch));
      }
    }

    follow()
      .finally(() => clearTimeout(timer))
      .then(
        () => update({ phase: "ended" }),
        (error: unknown) =>
          update({
            phase: "ended",
            error: error instanceof TypeError ? "The connection to the node was lost." : messageOf(error),
          }),
      );
    return () => stop.abort();
  }, [isActive, attempt]);

  return { ...log, phase: isConnected.value ? log.phase : "ended", retry: () => setAttempt(attempt + 1) };
}

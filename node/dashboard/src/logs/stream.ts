// Follows a log. After a lost connection or in a tab that was hidden, it continues behind the last line.
import { useEffect, useState } from "preact/hooks";
import { type Call, lines, messageOf, send } from "../api/client";
import { isVisible } from "../state/browser";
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

const identity = (line: Line) => `${line.At} ${line.TaskID ?? ""} ${line.Line}`;

function withLines(log: Log, batch: Line[]): Log {
  const missing = new Set(log.missing);
  for (const line of batch) {
    if (line.Error) missing.add(line.NodeHostname);
    else missing.delete(line.NodeHostname);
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
      const known = log.blocks.flatMap((it) => it.lines);
      const since = known.at(-1)?.At ?? (rangeMs && new Date(Date.now() - rangeMs).toISOString());
      const seen = new Set(known.filter((it) => it.At === since).map(identity));
      const resumed = known.length > 0 && { tail: 10_000 };
      const response = await send("GET", path, {
        namespace,
        signal: stop.signal,
        query: { ...query, ...resumed, since, follow: true, stale: true },
      });
      update({ error: undefined, missing: [] });
      timer = setTimeout(() => update({ phase: "live" }), EMPTY_AFTER_MS);
      for await (const batch of lines<Line>(response)) {
        const fresh = batch.filter((it) => it.At !== since || !seen.has(identity(it)));
        setLog((old) => withLines(old, fresh));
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

// A log with its search, time range, pause and download.
import { ArrowDownToLine, CirclePause, Download, Pause, Radio, ScrollText } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Service } from "../api/types";
import { swarmIn } from "../lib/command";
import { saveFile } from "../lib/files";
import { DAY, HOUR, MINUTE, count, some, sum } from "../lib/format";
import { useSettled } from "../state/query";
import { param, setParams } from "../state/route";
import { Filter, Select } from "../ui/controls";
import { Empty, Failure, NoMatch, Skeleton } from "../ui/states";
import { Notice, type State, Status } from "../ui/status";
import { plainText } from "./ansi";
import { type Block, received } from "./buffer";
import { Lines } from "./lines";
import { type Source, useLog } from "./stream";

const SERVICES_MAX = 200;
const RANGES = [
  { id: "", label: "Newest lines", ms: undefined },
  { id: "15m", label: "Last 15 minutes", ms: 15 * MINUTE },
  { id: "1h", label: "Last hour", ms: HOUR },
  { id: "24h", label: "Last 24 hours", ms: DAY },
  { id: "7d", label: "Last 7 days", ms: 7 * DAY },
];

function download(name: string, blocks: Block[]) {
  const text = blocks
    .flatMap((it) => it.lines)
    .map((it) => `${it.At} ${it.TaskName}@${it.NodeHostname} ${plainText(it.Line)}\n`);
  saveFile(`${name}.log`, text);
}

function Log({
  source,
  search,
  rangeMs,
  only,
}: {
  source: Source;
  search: string;
  rangeMs?: number;
  only?: Service;
}) {
  const { blocks, missing, phase, error, retry } = useLog(source, rangeMs);
  const [paused, setPaused] = useState<Block[]>();
  const setFollowing = (follow: boolean) => setPaused(follow ? undefined : blocks);
  const unseen = paused ? received(blocks) - received(paused) : 0;

  function state(): State {
    if (phase === "ended") return { tone: "idle", word: "Ended" };
    return paused
      ? { tone: "warning", word: "Paused", icon: CirclePause }
      : { tone: "good", word: "Following", icon: Radio };
  }
  function content() {
    if ((paused ?? blocks).length > 0)
      return (
        <Lines blocks={paused ?? blocks} search={search} isFollowing={!paused} setFollowing={setFollowing} />
      );
    if (phase === "loading") return <Skeleton />;
    if (error) return null;
    return search ? (
      <NoMatch />
    ) : (
      <Empty
        icon={ScrollText}
        text="No task has printed anything in this time range."
        command={only && swarmIn(only.Namespace, "service", "logs", "-f", only.Name)}
      />
    );
  }

  return (
    <>
      {error && <Failure message={error} retry={retry} />}
      {missing.length > 0 && (
        <Notice tone="warning">No answer from {some(missing)}: lines from there are missing.</Notice>
      )}
      <div class="card log">
        <div class="log-bar row">
          <Status {...state()} />
          <span class="muted grow line digits">
            {unseen > 0 ? count(unseen, "new line") : count(sum(blocks.map((it) => it.lines.length)), "line")}
          </span>
          <button class="button quiet" onClick={() => setFollowing(!!paused)}>
            {paused ? <ArrowDownToLine /> : <Pause />}
            {paused ? "Follow" : "Pause"}
          </button>
          <button
            class="button quiet icon"
            aria-label="Download"
            data-tip="Download"
            onClick={() => download(only?.Name ?? "services", blocks)}
          >
            <Download />
          </button>
        </div>
        {content()}
      </div>
    </>
  );
}

export function LogViewer({
  services,
  task,
  children,
}: {
  services: Service[];
  task?: string;
  children?: ComponentChildren;
}) {
  const search = useSettled(param("q"));
  const range = RANGES.find((it) => it.id === param("range"));
  const only = services.length === 1 ? services[0] : undefined;
  const service = task ? [] : services.slice(0, SERVICES_MAX).map((it) => it.ID);
  const path = task ? `tasks/${encodeURIComponent(task)}/logs` : "logs";
  // `tail` counts for each task.
  const tasks = task ? 1 : Math.max(1, sum(services.map((it) => it.Desired)));
  const tail = Math.ceil((range?.ms ? 50_000 : 2000) / tasks);
  const source = { path, namespace: only?.Namespace ?? "*", query: { service, search, tail } };
  return (
    <div class="stack log-viewer">
      <div class="toolbar">
        {children}
        <Select
          label="Time range"
          value={range?.id ?? ""}
          choices={RANGES.map((it) => [it.id, it.label])}
          onChange={(id) => setParams({ range: id })}
        />
        <Filter label="Search logs" />
      </div>
      {!task && services.length > SERVICES_MAX && (
        <Notice tone="idle">
          Only the first {SERVICES_MAX} services are shown. Choose a stack or a service.
        </Notice>
      )}
      <Log
        key={JSON.stringify([path, service, search, range?.id])}
        source={source}
        search={search}
        rangeMs={range?.ms}
        only={only}
      />
    </div>
  );
}

// The key figures: services, tasks, CPU and memory.
import type { ComponentChildren } from "preact";
import type { Usage } from "../../api/types";
import { CPU, MEMORY } from "../../charts/charts";
import { Sparkline } from "../../charts/sparkline";
import { bytes, cores, number, percent, sum } from "../../lib/format";
import { isLongRunning, nodeState, serviceState, taskState } from "../../model/states";
import { isPhone } from "../../state/browser";
import { nodes, services, tasks } from "../../state/cluster";
import { namespace } from "../../state/route";
import { can } from "../../state/session";
import { SPARKLINES, newest, pointsOf, seesUsage, useHistory } from "../../state/usage";
import type { State, Tone } from "../../ui/status";
import { None } from "../../ui/text";

const TONES: Tone[] = ["good", "busy", "warning", "bad", "idle"];

function Figure({
  title,
  value,
  detail,
  aside,
  isHigh,
  children,
}: {
  title: string;
  value: string | false;
  detail: string;
  aside?: string | false;
  isHigh?: boolean;
  children: ComponentChildren;
}) {
  return (
    <div>
      <dt class="label">
        {title} <span class="muted">{aside}</span>
      </dt>
      <dd>
        <strong class={isHigh ? "digits toned warning" : "digits"}>{value || <None />}</strong>{" "}
        <span class="muted">{value && detail}</span>
        {children}
      </dd>
    </div>
  );
}

function Tally({ title, states, fine }: { title: string; states: State[]; fine?: number }) {
  const byTone = Map.groupBy(states, (it) => it.tone);
  return (
    <Figure
      title={title}
      value={number(fine ?? byTone.get("good")?.length ?? 0)}
      detail={`of ${number(states.length)} ready`}
    >
      <span class="portions">
        {TONES.map((tone) => {
          const members = byTone.get(tone);
          const words = [...Map.groupBy(members ?? [], (it) => it.word)].map(
            ([word, all]) => `${word}: ${all.length}`,
          );
          return members && <i class={tone} style={{ flex: members.length }} data-tip={words.join(", ")} />;
        })}
      </span>
    </Figure>
  );
}

export function Figures({ usage }: { usage?: Usage }) {
  const ofNodes = seesUsage() && !namespace.value;
  const history = useHistory(
    { ...SPARKLINES, by: ofNodes ? "node" : "service" },
    namespace.value || "*",
  ).data;
  const [cpu, memory] = [pointsOf(history, "cpu"), pointsOf(history, "memory")];
  // The figures come from the same samples as those on the nodes' cards.
  const machines = (ofNodes && usage?.Nodes) || [];
  const total = (key: "CPUMilli" | "CPUTotalMilli" | "Memory" | "MemoryTotal") =>
    sum(machines.map((it) => it[key] ?? 0));
  const [usedCpu, usedMemory] = [total("CPUMilli") || newest(cpu), total("Memory") || newest(memory)];
  const [allCpu, allMemory] = [total("CPUTotalMilli") || 1000, total("MemoryTotal")];
  const ofTasks = (key: "CPUMilli" | "Memory") => sum(usage?.Tasks.map((it) => it[key]) ?? []);
  const wanted = services.value.filter((it) => isLongRunning(it) && it.Desired > 0);
  const isFine = (tone: Tone) => tone === "good" || tone === "busy";
  return (
    <dl class="card figures">
      {can("list deployments", "*") ? (
        <>
          <Tally
            title="Services"
            states={wanted.map(serviceState)}
            fine={wanted.filter((it) => it.Ready > 0 && isFine(serviceState(it).tone)).length}
          />
          <Tally title="Tasks" states={tasks.value.map(taskState)} />
        </>
      ) : (
        <>
          <Tally title="Nodes" states={nodes.value.map(nodeState)} />
          <Tally title="Voters" states={nodes.value.filter((it) => it.Voter).map(nodeState)} />
        </>
      )}
      <Figure
        title="CPU"
        aside={allMemory > 0 && `Tasks ${percent(ofTasks("CPUMilli") / allCpu)}`}
        isHigh={total("CPUMilli") > 0.9 * allCpu}
        value={usedCpu !== undefined && percent(usedCpu / allCpu)}
        detail={`of ${cores(allCpu)}`}
      >
        <Sparkline points={cpu} floor={CPU.floor} />
      </Figure>
      <Figure
        title="Memory"
        aside={allMemory > 0 && !isPhone.value && `Tasks ${bytes(ofTasks("Memory"))}`}
        isHigh={total("Memory") > 0.9 * allMemory}
        value={usedMemory !== undefined && bytes(usedMemory)}
        detail={allMemory ? `of ${bytes(allMemory)}` : "in use"}
      >
        <Sparkline points={memory} floor={MEMORY.floor} />
      </Figure>
    </dl>
  );
}

// The key figures: services, tasks, CPU and memory.
import type { ComponentChildren } from "preact";
import { CPU, MEMORY } from "../../charts/charts";
import { Sparkline } from "../../charts/sparkline";
import { bytes, cores, number, percent, sum } from "../../lib/format";
import { isLongRunning, nodeState, serviceState, taskState } from "../../model/states";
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
  children,
}: {
  title: string;
  value: string | false;
  detail: string;
  children: ComponentChildren;
}) {
  return (
    <div>
      <dt class="label">{title}</dt>
      <dd>
        <strong class="digits">{value || <None />}</strong> <span class="muted">{value && detail}</span>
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

export function Figures() {
  const ofNodes = seesUsage() && !namespace.value;
  const history = useHistory(
    { ...SPARKLINES, by: ofNodes ? "node" : "service" },
    namespace.value || "*",
  ).data;
  const [cpu, memory] = [pointsOf(history, "cpu"), pointsOf(history, "memory")];
  const [usedCpu, usedMemory] = [newest(cpu), newest(memory)];
  const capacities = nodes.value
    .filter((it) => newest(pointsOf(history, "memory", it.ID)))
    .map((it) => it.Description.Resources);
  const allCpu = sum(capacities.map((it) => it.CPUMilli ?? 0)) || 1000;
  const allMemory = sum(capacities.map((it) => it.MemoryBytes ?? 0));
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
        value={usedCpu !== undefined && percent(usedCpu / allCpu)}
        detail={`of ${cores(allCpu)}`}
      >
        <Sparkline points={cpu} floor={CPU.floor} />
      </Figure>
      <Figure
        title="Memory"
        value={usedMemory !== undefined && bytes(usedMemory)}
        detail={allMemory ? `of ${bytes(allMemory)}` : "in use"}
      >
        <Sparkline points={memory} floor={MEMORY.floor} />
      </Figure>
    </dl>
  );
}

// A card for each node, with a square for each task.
import type { Node, Task, Usage } from "../../api/types";
import { count, number } from "../../lib/format";
import { nodeLink, objectLink } from "../../model/links";
import { nodeRole, nodeState, taskState } from "../../model/states";
import { nodeName, nodes, tasks, tasksByNode } from "../../state/cluster";
import { go, link } from "../../state/route";
import { can } from "../../state/session";
import { seesUsage } from "../../state/usage";
import { Section } from "../../ui/layout";
import { Status } from "../../ui/status";
import { Name, Time } from "../../ui/text";
import { Meter, loadOf } from "../nodes/meter";

const CARDS_MAX = 24;
const SQUARES_MAX = 160;
const LEGEND = {
  good: "Running",
  busy: "Starting",
  warning: "Not ready",
  bad: "Failing",
  idle: "Not running",
};

/** At most `limit` items. If some have to be left out, those that are fine go first. */
function notable<T>(items: T[], limit: number, isFine: (item: T) => boolean): T[] {
  return items.length <= limit
    ? items
    : [...items.filter((it) => !isFine(it)), ...items.filter(isFine)].slice(0, limit);
}

function Squares({ own }: { own: Task[] }) {
  const words = [...Map.groupBy(own, (it) => taskState(it).word)].map(
    ([word, all]) => `${all.length} ${word.toLowerCase()}`,
  );
  return (
    <div class="squares" role="img" aria-label={`Tasks: ${words.join(", ")}`}>
      {notable(own, SQUARES_MAX, (it) => it.Ready).map((task) => {
        const { tone, word } = taskState(task);
        return (
          <i
            key={task.ID}
            class={`square ${tone}`}
            data-tip={`${task.Name} · ${word}`}
            onClick={() => go(objectLink(task.Service) ?? link([]))}
          />
        );
      })}
      {own.length > SQUARES_MAX && `+${number(own.length - SQUARES_MAX)}`}
    </div>
  );
}

function NodeCard({ node, usage }: { node: Node; usage?: Usage }) {
  const own = tasksByNode.value.get(node.ID) ?? [];
  const { cpu, memory, disk } = loadOf(node, usage);
  const seesTasks = can("list pods", "*");
  return (
    <li class="card node-card">
      <div>
        <div class="row">
          <h3 class="grow">
            <Name text={nodeName(node)} href={nodeLink(node)} />
          </h3>
          <Status {...nodeState(node)} />
        </div>
        <span class="label muted">
          {nodeRole(node)}
          {seesTasks && ` · ${count(own.length, "task")}`}
        </span>
      </div>
      {own.length > 0 && <Squares own={own} />}
      {node.Status.Reachability === "down" ? (
        <p class="label muted">
          Last seen <Time at={node.Status.Since} />
        </p>
      ) : (
        seesUsage() && (
          <div class="meters">
            <Meter title="CPU" {...cpu} />
            <Meter title="Memory" {...memory} />
            <Meter title="Disk" {...disk} />
          </div>
        )
      )}
    </li>
  );
}

export function NodeCards({ usage }: { usage?: Usage }) {
  const tones = new Set<string>(tasks.value.filter((it) => it.Node).map((it) => taskState(it).tone));
  const legend = Object.entries(LEGEND).filter(([tone]) => tones.has(tone));
  return (
    <Section
      title="Nodes"
      aside={
        <div class="legend">
          {legend.map(([tone, word]) => (
            <span class="row">
              <i class={`square ${tone}`} />
              {word}
            </span>
          ))}
        </div>
      }
    >
      <ul class="node-cards">
        {notable(nodes.value, CARDS_MAX, (it) => nodeState(it).tone === "good").map((node) => (
          <NodeCard key={node.ID} node={node} usage={usage} />
        ))}
      </ul>
      {nodes.value.length > CARDS_MAX && (
        <a class="link" href={link(["nodes"])}>
          All {count(nodes.value.length, "node")}
        </a>
      )}
    </Section>
  );
}

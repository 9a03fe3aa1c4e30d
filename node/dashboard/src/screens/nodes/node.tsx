// Can I turn this node off?
import { Server } from "lucide-preact";
import { type Api, lines, send } from "../../api/client";
import type { Node } from "../../api/types";
import { holdsQuorum, nodeActions } from "../../changes/nodes";
import { CPU, Charts, MEMORY } from "../../charts/charts";
import type { Figure } from "../../charts/plot";
import { swarm } from "../../lib/command";
import { bytes, capital, clip, cores, count } from "../../lib/format";
import { nodeReference } from "../../model/links";
import { nodeRole, nodeState } from "../../model/states";
import { nodeName, nodes, nodesById, problemsByTarget } from "../../state/cluster";
import { onTypes, useQuery } from "../../state/query";
import { link, namespace, route } from "../../state/route";
import { can, rights } from "../../state/session";
import { seesUsage, useUsage } from "../../state/usage";
import { ActionButton, Menu } from "../../ui/actions";
import { Facts, Header, Tabs } from "../../ui/layout";
import { Empty } from "../../ui/states";
import { Notice, Status } from "../../ui/status";
import { Message, Tags, pairs } from "../../ui/text";
import { Problems } from "../overview/problems";
import { Tasks } from "../services/tasks";
import { Doctor, Paths } from "./checks";
import { Meter, loadOf } from "./meter";

/** Takes one line of the stream, because a browser has few connections to spare. */
async function drainProgress(node: Node) {
  const stop = new AbortController();
  try {
    const response = await send("GET", `nodes/${node.ID}/progress`, { namespace: "*", signal: stop.signal });
    for await (const [first] of lines<Api["ProgressEntry"]>(response)) if (first) return first;
    return undefined;
  } finally {
    stop.abort();
  }
}

function Drain({ node }: { node: Node }) {
  const progress = useQuery(node.ID, () => drainProgress(node), {
    ...onTypes("task", "node"),
    everyMs: 5000,
  }).data;
  if (!progress) return null;
  if (progress.State === "done") {
    return holdsQuorum(node) ? (
      <Notice tone="warning">This node is drained, but the cluster has no quorum without it.</Notice>
    ) : (
      <Notice tone="good">This node is drained. You can turn it off.</Notice>
    );
  }
  const text = [capital(progress.Message), ...progress.Reasons.map((it) => it.Message)].join("\n");
  return (
    <Notice tone={progress.State === "failed" ? "warning" : "busy"}>
      <strong>{count(progress.ReadyTasks, "task")} left. </strong>
      <Message text={text} />
    </Notice>
  );
}

function figuresOf({ cpu, memory, disk }: ReturnType<typeof loadOf>): Figure[] {
  const rate = { format: (value: number) => `${bytes(value)}/s`, floor: 1024, binary: true };
  return [
    { ...CPU, format: cores, floor: 100, limit: cpu.total },
    { ...MEMORY, limit: memory.total },
    { ...MEMORY, title: "Disk", metric: "disk", limit: disk.total },
    { ...rate, title: "Received", metric: "receive" },
    { ...rate, title: "Sent", metric: "transmit" },
    { title: "Temperature", metric: "temperature", format: (value) => `${Math.round(value)} °C`, floor: 60 },
  ];
}

function Page({ node }: { node: Node }) {
  const [, reference = "", tab] = route.value.path;
  const load = loadOf(node, useUsage());
  const [first, ...more] = nodeActions(node);
  const { Os, Arch, Version } = node.Description;
  const isReady = node.Status.Reachability === "ready";
  const reports = isReady && can("get nodes/stats") && (node.Self || !rights.value?.Worker);
  const labels = pairs(node.Spec.Labels);
  return (
    <>
      <Header
        title={nodeName(node)}
        badge={<Status badge {...nodeState(node)} />}
        subtitle={clip([nodeRole(node), node.Status.Addr, `${Os}/${Arch}`, `v${Version}`].join(" · "))}
      >
        <ActionButton action={first} primary={node.Spec.Availability !== "active"} />
        <Menu label="More actions" actions={more} />
      </Header>
      <div class="stack">
        <Problems alerts={problemsByTarget.value.get(node.ID)} />
        {node.Quarantine && (
          <Notice tone="bad">
            <Message text={node.Quarantine} />
          </Notice>
        )}
        {isReady && node.Spec.Availability === "drain" && can("list pods") && <Drain node={node} />}
        <Facts
          facts={{
            [`CPU · ${cores(load.cpu.total ?? 0)}`]: seesUsage() && <Meter {...load.cpu} />,
            [`Memory · ${bytes(load.memory.total ?? 0)}`]: seesUsage() && <Meter {...load.memory} />,
            Disk: load.disk.total && <Meter {...load.disk} />,
            Temperature: load.temperature,
            Quorum: !node.Voter
              ? "Does not vote"
              : holdsQuorum(node)
                ? "Needs this vote"
                : "Holds without it",
            Labels: labels.length > 0 && <Tags items={labels} />,
          }}
        />
      </div>
      <Tabs
        base={["nodes", reference]}
        current={tab}
        tabs={[
          can("list pods", namespace.value || "*") && {
            id: "tasks",
            view: (
              <Tasks
                of="node"
                id={node.ID}
                namespace={namespace.value || "*"}
                command={swarm("node", "ps", nodeReference(node))}
              />
            ),
          },
          isReady &&
            seesUsage() && {
              id: "charts",
              view: <Charts by="node" id={node.ID} figures={figuresOf(load)} />,
            },
          reports && { id: "paths", view: <Paths node={node} /> },
          reports && { id: "doctor", view: <Doctor node={node} /> },
        ]}
      />
    </>
  );
}

export function NodeScreen() {
  const reference = route.value.path[1] ?? "";
  const node =
    nodesById.value.get(reference) ?? nodes.value.find((it) => it.Description.Hostname === reference);
  if (node) return <Page key={node.ID} node={node} />;
  return (
    <>
      <Header title={reference} />
      <div class="card">
        <Empty icon={Server} text="This node is not a member of the cluster.">
          <a class="button" href={link(["nodes"])}>
            All nodes
          </a>
        </Empty>
      </div>
    </>
  );
}

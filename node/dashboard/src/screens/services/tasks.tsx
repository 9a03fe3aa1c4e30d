// The tasks of a service or a node, and why no node takes a waiting task.
import { SquareDot, CircleStop } from "lucide-preact";
import { type Api, read } from "../../api/client";
import type { ClusterEvent, Service } from "../../api/types";
import { CPU } from "../../charts/charts";
import { swarmIn } from "../../lib/command";
import { bytes, capital, taskName } from "../../lib/format";
import { LogsLink, NodeName, ShellLink, objectLink } from "../../model/links";
import { taskState, updateState } from "../../model/states";
import { servicesById, tasksByService } from "../../state/cluster";
import { useQuery } from "../../state/query";
import { param } from "../../state/route";
import { useUsage } from "../../state/usage";
import { Filter, Segments } from "../../ui/controls";
import { Section } from "../../ui/layout";
import { Empty, Loaded } from "../../ui/states";
import { type State, Status } from "../../ui/status";
import { Table } from "../../ui/table";
import { Name, None, Note, Time } from "../../ui/text";
import { useDetails } from "./data";

type Task = Api["TaskEntry"];

const hasEnded = ({ Status }: Task) =>
  ["Complete", "Shutdown", "Failed", "Rejected", "Orphaned"].includes(Status.State);

function stateOf(task: Task): State {
  const { State, Health, Restarts } = task.Status;
  const state = taskState({
    State,
    Ready: (Health?.Ready ?? true) && !Restarts?.Pending,
    Node: task.NodeID,
    Service: task.ServiceID,
  });
  if (hasEnded(task))
    return task.Outlook === "GivenUp" ? state : { ...state, tone: "idle", icon: CircleStop };
  const isStopping = state.tone !== "idle" && (task.Desired === "Shutdown" || task.Desired === "Remove");
  return isStopping ? { tone: "busy", word: "Stopping" } : state;
}

function noteOf(task: Task): string {
  const service = servicesById.value.get(task.ServiceID);
  const brief =
    service && updateState(service) && tasksByService.value.get(service.ID)?.find((it) => it.ID === task.ID);
  const version = brief && (brief.Current ? "new version" : "old version");
  return capital(
    [...new Set([task.Status.Error, task.Status.Health?.Message, task.Note, version])]
      .filter(Boolean)
      .join(" · "),
  );
}

function Links({ task }: { task: Task }) {
  const service = servicesById.value.get(task.ServiceID);
  // A task that waits for its restart has printed nothing: the error is in the log of the task before it.
  const hasStarted = hasEnded(task) || task.Status.State === "Running";
  return service && task.NodeID ? (
    <>
      <ShellLink service={service} task={task} />
      <LogsLink service={service} task={hasStarted ? task : undefined} />
    </>
  ) : null;
}

export function Tasks({
  of,
  id,
  namespace,
  command,
}: {
  of: "service" | "node";
  id: string;
  namespace: string;
  command: string;
}) {
  const load = () => read<Task[]>("tasks", { namespace, query: { filters: JSON.stringify({ [of]: [id] }) } });
  const query = useQuery(id + namespace, load, {
    on: (event: ClusterEvent) => event.Attributes[of] === id,
    everyMs: 10_000,
  });
  const usage = new Map(useUsage()?.Tasks.map((it) => [it.ID, it]));
  const figure = (value: number | null | undefined, format: (value: number) => string) =>
    value == null ? <None /> : format(value);
  // A slot's newest task comes first.
  const isCurrent = (task: Task, index: number, all: Task[]) =>
    !hasEnded(task) || (of === "service" && all[index - 1]?.Name !== task.Name);
  // The name of a global service's task ends with its node, which a node's page need not repeat.
  const name = (task: Task) =>
    of === "node" ? task.Name.replace(`.${id}`, "") : taskName(task.Name, task.NodeHostname);
  const open = (task: Task) => (of === "node" ? objectLink(task.ServiceID) : undefined);
  return (
    <>
      <div class="toolbar">
        <Filter label="Filter tasks" />
        <Segments
          label="Show"
          name="show"
          choices={[
            ["", "Current"],
            ["all", "All"],
          ]}
        />
      </div>
      <Loaded query={query}>
        {(tasks) => (
          <Table
            label="Tasks"
            rows={param("show") ? tasks : tasks.filter(isCurrent)}
            rowKey={(it) => it.ID}
            open={open}
            text={(it) => [it.Name, it.NodeHostname, stateOf(it).word, noteOf(it)].join(" ")}
            empty={<Empty icon={SquareDot} text={`This ${of} has no tasks.`} command={command} />}
            columns={[
              {
                title: "Task",
                cell: (it) => <Name text={name(it)} href={open(it)} />,
              },
              {
                title: "State",
                width: 128,
                compact: of === "node" ? "below" : "beside",
                cell: (it) => <Status {...stateOf(it)} />,
              },
              of === "service" && {
                title: "Node",
                width: 150,
                compact: "below",
                cell: (it) => <NodeName id={it.NodeID} />,
              },
              { title: "Since", width: 104, compact: "below", cell: (it) => <Time at={it.Status.Since} /> },
              { title: "Note", compact: "below", cell: (it) => <Note wraps text={noteOf(it)} /> },
              {
                title: "CPU",
                width: 64,
                numeric: true,
                wideOnly: true,
                cell: (it) => figure(usage.get(it.ID)?.CPUMilli, CPU.format),
              },
              {
                title: "Memory",
                width: 92,
                numeric: true,
                wideOnly: true,
                cell: (it) => figure(usage.get(it.ID)?.Memory, bytes),
              },
            ]}
            actions={{ count: 2, cell: (it) => <Links task={it} /> }}
          />
        )}
      </Loaded>
    </>
  );
}

function Placement({ service }: { service: Service }) {
  const query = useDetails<Api["Explanation"]>(service, "/explain", true);
  return (
    <Section title="Why tasks wait for a node">
      <Loaded query={query}>
        {({ Nodes }) => (
          <Table
            label="Placement"
            rows={Nodes}
            rowKey={(it) => it.NodeID}
            empty={null}
            columns={[
              { title: "Node", width: 240, cell: (it) => <NodeName id={it.NodeID} /> },
              {
                title: "Verdict",
                width: 128,
                compact: "beside",
                cell: (it) =>
                  it.Refusals.length > 0 ? (
                    <Status tone="warning" word="Unsuitable" />
                  ) : (
                    <Status tone="good" word="Suitable" />
                  ),
              },
              {
                title: "Reason",
                compact: "below",
                cell: (it) => <Note wraps text={capital(it.Refusals.join("; "))} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Section>
  );
}

export function ServiceTasks({ service }: { service: Service }) {
  return (
    <>
      <Tasks
        of="service"
        id={service.ID}
        namespace={service.Namespace}
        command={swarmIn(service.Namespace, "service", "ps", service.Name)}
      />
      {tasksByService.value.get(service.ID)?.some((it) => it.State === "Pending") && (
        <Placement service={service} />
      )}
    </>
  );
}

// What did a task, a service or a stack print?
import { ScrollText, X } from "lucide-preact";
import type { Service } from "../api/types";
import { LogViewer } from "../logs/viewer";
import { serviceLink } from "../model/links";
import { services, tasks } from "../state/cluster";
import { param, setParams } from "../state/route";
import { can } from "../state/session";
import { type Choices, Select } from "../ui/controls";
import { Header } from "../ui/layout";
import { Empty } from "../ui/states";
import { clip } from "../lib/format";
import { NoServices } from "./services/list";

const asService = (it: Service) => `service=${it.Namespace}/${it.Name}`;
const asStack = (it: Service) => `stack=${it.Namespace}/${it.Stack ?? ""}`;

function sources(all: Service[]): Choices {
  const where = (it: Service) => (it.Namespace === "default" ? "" : ` (${it.Namespace})`);
  const stacks = new Map(
    all.filter((it) => it.Stack).map((it) => [asStack(it), `Stack ${it.Stack ?? ""}${where(it)}`]),
  );
  return [["", "All services"], ...stacks, ...new Map(all.map((it) => [asService(it), it.Name + where(it)]))];
}

function choose(source: string) {
  const [kind = "", ...name] = source.split("=");
  setParams({ service: "", stack: "", task: "", [kind]: name.join("=") });
}

export function LogsScreen() {
  const readable = services.value.filter((it) => can("get pods/log", it.Namespace));
  const kind = ["service", "stack"].find(param);
  const source = kind ? `${kind}=${param(kind)}` : "";
  const chosen = readable.filter((it) => ["", asService(it), asStack(it)].includes(source));
  const task = param("task");
  const taskName = tasks.value.find((it) => it.ID === task)?.Name ?? task.slice(0, 12);
  return (
    <>
      <Header title="Logs" subtitle="From all nodes, merged by time">
        {kind === "service" && chosen[0] && (
          <a class="button" href={serviceLink(chosen[0])}>
            Open service
          </a>
        )}
      </Header>
      {chosen.length > 0 ? (
        <LogViewer services={chosen} task={task}>
          <Select label="Source" value={source} choices={sources(readable)} onChange={choose} />
          {task && (
            <button class="button" data-tip="Show all tasks" onClick={() => setParams({ task: "" })}>
              Task {clip(taskName, 30)}
              <X />
            </button>
          )}
        </LogViewer>
      ) : (
        <div class="card">
          {kind ? (
            <Empty icon={ScrollText} text={`This ${kind} does not exist, or you may not see it.`}>
              <button class="button" onClick={() => choose("")}>
                Show all logs
              </button>
            </Empty>
          ) : (
            <NoServices />
          )}
        </div>
      )}
    </>
  );
}

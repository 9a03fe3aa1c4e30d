// Is anything wrong now?
import { CircleAlert } from "lucide-preact";
import { type Api, read } from "../../api/client";
import { Warnings } from "../../changes/plan";
import { count } from "../../lib/format";
import { describe, isNotable, isOfSelection } from "../../model/events";
import { isJob, isLongRunning, updateState, worstTone } from "../../model/states";
import {
  events,
  nodes,
  problems,
  services,
  snapshot,
  tasksByNode,
  urgentProblems,
} from "../../state/cluster";
import { connection } from "../../state/connection";
import { refresh } from "../../state/live";
import { onTypes, useQuery } from "../../state/query";
import { link, namespace } from "../../state/route";
import { can } from "../../state/session";
import { useUsage } from "../../state/usage";
import { Section } from "../../ui/layout";
import { useSteadyRows } from "../../ui/rows";
import { Failure, NoAccess, Skeleton } from "../../ui/states";
import { type Tone, ToneIcon } from "../../ui/status";
import { Name, Note, Time } from "../../ui/text";
import { NoServices } from "../services/list";
import { UpdateProgress } from "../services/progress";
import { Figures } from "./figures";
import { NodeCards } from "./nodes";
import { Problems } from "./problems";

const EVENTS_SHOWN = 6;

const counted = (amount: number, noun: string, one: string, many: string) =>
  `${count(amount, noun)} ${amount === 1 ? one : many}`;

function verdict(): [Tone, string] {
  const wanted = services.value.filter((it) => isLongRunning(it) && it.Desired > 0);
  const short = wanted.filter((it) => it.Ready < it.Desired).length;
  const down = nodes.value.filter((it) => it.Status.Reachability === "down").length;
  const used = count([...tasksByNode.value.keys()].filter(Boolean).length, "node");
  if (connection.value === "no-quorum") return ["bad", "This node reaches no quorum"];
  const urgent = urgentProblems.value;
  if (urgent.length > 0)
    return [worstTone(urgent), `${counted(urgent.length, "problem", "needs", "need")} attention`];
  if (problems.value.length > 0)
    return ["idle", `${counted(problems.value.length, "problem", "is", "are")} silenced`];
  if (snapshot.value?.alertsFailure) return ["warning", "The problems could not be read"];
  if (!can("list nodes", "*") && wanted.length === 0) return ["idle", "You have no access yet"];
  if (!can("list deployments", "*"))
    return down > 0 ? ["bad", `${counted(down, "node", "is", "are")} down`] : ["good", "No node is down"];
  if (short > 0) return ["busy", `${counted(short, "service", "is", "are")} not ready yet`];
  if (wanted.length === 0) return ["good", "The cluster is ready"];
  return [
    "good",
    wanted.length === 1
      ? `1 service runs on ${used}`
      : `All ${count(wanted.length, "service")} run on ${used}`,
  ];
}

function Verdict() {
  const [tone, sentence] = verdict();
  const ready = nodes.value.filter((it) => it.Status.Reachability === "ready").length;
  const [updates, jobs] = [services.value.filter(updateState).length, services.value.filter(isJob).length];
  const details = [
    nodes.value.length > 0 && `${ready} of ${count(nodes.value.length, "node")} ready`,
    updates > 0 && `${count(updates, "update")} under way`,
    jobs > 0 && updates === 0 && count(jobs, "job"),
  ];
  return (
    <div class="verdict">
      <span class={`emblem ${tone}`}>
        <ToneIcon tone={tone} icon={tone === "bad" ? CircleAlert : undefined} />
      </span>
      <div>
        <h1>{sentence}</h1>
        <p class="muted">{details.filter(Boolean).join(" · ")}</p>
      </div>
    </div>
  );
}

function RecentEvents() {
  // One line for each object, so that a crashing task does not displace everything else.
  const byName = Map.groupBy(
    (events.value ?? []).filter((it) => isNotable(it) && isOfSelection(it)),
    (it) => it.Attributes.service ?? it.ID,
  );
  const { rows, point, release } = useSteadyRows(
    [...byName.values()].slice(0, EVENTS_SHOWN).flatMap((all) => all.slice(0, 1).map(describe)),
  );
  if (events.value && rows.length === 0) return null;
  return (
    <Section
      title="Recent events"
      aside={
        <a class="link" href={link(["activity"])}>
          All events
        </a>
      }
    >
      {events.value ? (
        <ul class="card divided feed" onPointerLeave={release}>
          {rows.slice(0, EVENTS_SHOWN).map((it) => (
            <li key={it.key} onPointerMove={point(it.key)}>
              <it.icon class="muted" />
              <Name text={it.name} href={it.href} />
              <Note text={it.text} />
              <Time at={it.at} />
            </li>
          ))}
        </ul>
      ) : (
        <Skeleton rows={EVENTS_SHOWN} />
      )}
    </Section>
  );
}

function Risks() {
  const load = () => read<Api["ClusterStatus"]>("status", { namespace: namespace.value || "*" });
  const status = useQuery(
    can("get clusters") && `status ${namespace.value}`,
    load,
    onTypes("node", "volume"),
  );
  const risks = status.data?.Risks?.map((it) => it.Message) ?? [];
  return risks.length > 0 ? (
    <Section title="Risks">
      <Warnings warnings={risks.slice(0, 20)} />
    </Section>
  ) : null;
}

export function OverviewScreen() {
  const usage = useUsage();
  const updating = services.value.filter(updateState);
  if (!can("list nodes", "*") && !can("list deployments", "*"))
    return (
      <>
        <Verdict />
        <NoAccess />
      </>
    );
  return (
    <>
      <Verdict />
      {snapshot.value?.alertsFailure && <Failure message={snapshot.value.alertsFailure} retry={refresh} />}
      <Problems alerts={problems.value} linked />
      {services.value.length === 0 && can("list deployments", "*") ? (
        <div class="card">
          <NoServices />
        </div>
      ) : (
        <Figures usage={usage} />
      )}
      {nodes.value.length > 0 && <NodeCards usage={usage} />}
      <div class="columns">
        {updating.length > 0 && (
          <Section title="Updates">
            <div class="card divided">
              {updating.slice(0, 10).map((it) => (
                <UpdateProgress key={it.ID} service={it} named />
              ))}
            </div>
          </Section>
        )}
        {can("list events", "*") && <RecentEvents />}
      </div>
      <Risks />
    </>
  );
}

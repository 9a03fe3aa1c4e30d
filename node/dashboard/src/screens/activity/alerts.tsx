// Current and past alerts, and silences.
import { Bell, BellOff, Clock, CornerDownRight } from "lucide-preact";
import { get } from "../../api/client";
import type { Alert, Silence } from "../../api/types";
import { endSilence, silence } from "../../changes/alerts";
import { capital, clip } from "../../lib/format";
import { actorName } from "../../model/events";
import { objectLink, problemLink } from "../../model/links";
import { toneOf } from "../../model/states";
import { isOpen, isShown, targetId } from "../../state/cluster";
import { onTypes, useQuery } from "../../state/query";
import { isSelected } from "../../state/route";
import { ActionButton } from "../../ui/actions";
import { List, where } from "../../ui/list";
import { Empty } from "../../ui/states";
import { type State, Status } from "../../ui/status";
import { Name, Note, Time } from "../../ui/text";

function stateOf(alert: Alert): State {
  if (!isOpen(alert)) return { tone: "good", word: capital(alert.State) };
  if (alert.SilencedUntil) return { tone: "idle", word: "Silenced", icon: BellOff };
  if (alert.State === "firing") return { tone: toneOf(alert), word: "Firing" };
  return alert.Problem.CausedBy
    ? { tone: "idle", word: "Consequence", icon: CornerDownRight }
    : { tone: toneOf(alert), word: "Not sent yet", icon: Clock };
}

function rank(alert: Alert): number {
  if (!isOpen(alert)) return 3;
  if (alert.SilencedUntil) return 2;
  return alert.State === "firing" ? 0 : 1;
}

/** Puts firing alerts first, and each consequence below its cause. */
function nested(all: Alert[]): Alert[] {
  const causes = new Map(
    all
      .filter((it) => isOpen(it) && !it.Problem.CausedBy)
      .toReversed()
      .map((it) => [targetId(it.Problem.Target), it]),
  );
  const byCause = Map.groupBy(all, (it) =>
    isOpen(it) && it.Problem.CausedBy ? causes.get(targetId(it.Problem.CausedBy)) : undefined,
  );
  return (byCause.get(undefined) ?? [])
    .toSorted((a, b) => rank(a) - rank(b))
    .flatMap((it) => [it, ...(byCause.get(it) ?? [])]);
}

export function Alerts() {
  const query = useQuery(
    "alerts",
    () => get<Alert[]>("alerts", { namespace: "*", query: { resolved: true } }).then(nested),
    { on: () => true, everyMs: 5000 },
  );
  const open = (it: Alert) => problemLink(it.Problem);
  return (
    <List
      label="Alerts"
      query={where(query, isShown)}
      rowKey={(it) => it.ID + (it.EndedAt ?? "")}
      open={open}
      text={(it) => [it.Problem.Summary, it.Problem.Cause, it.Problem.Rule, stateOf(it).word].join(" ")}
      empty={<Empty icon={Bell} text="No alert has fired." command="swarm alert ls" />}
      columns={[
        {
          title: "Alert",
          cell: (it) => (
            <a class="line wraps" href={open(it)} data-tip={clip(it.Problem.Summary)}>
              {clip(it.Problem.Summary.replace(/: .*/, ""))}
            </a>
          ),
        },
        { title: "State", width: 136, compact: "below", cell: (it) => <Status {...stateOf(it)} /> },
        { title: "Began", width: 100, compact: "below", cell: (it) => <Time at={it.Since} /> },
        { title: "Cause", compact: "below", cell: (it) => <Note wraps text={capital(it.Problem.Cause)} /> },
        { title: "Ended", width: 100, cell: (it) => <Time at={it.EndedAt} /> },
      ]}
      actions={{
        count: 1,
        cell: (it) => (
          <ActionButton
            action={isOpen(it) && !it.SilencedUntil && silence(it.Problem.Target)}
            iconFor={it.Problem.Name || "the cluster"}
          />
        ),
      }}
    />
  );
}

export function Silences() {
  const query = useQuery("silences", () => get<Silence[]>("alerts/silences", { namespace: "*" }), {
    ...onTypes("cluster"),
    everyMs: 5000,
  });
  const name = (it: Silence) => (it.Silence.Target === "Cluster" ? "Whole cluster" : it.Name);
  return (
    <List
      label="Silences"
      query={where(query, (it) => !it.Namespace || isSelected(it.Namespace))}
      rowKey={({ Silence }) => targetId(Silence.Target) + (Silence.Rule ?? "")}
      text={(it) => `${name(it)} ${it.Silence.Comment}`}
      tools={
        <span class="end">
          <ActionButton action={silence("Cluster", "Silence all")} />
        </span>
      }
      empty={
        <Empty
          icon={BellOff}
          text="Nothing is silenced."
          command="swarm alert silence --service web --for 2h"
        />
      }
      columns={[
        {
          title: "Target",
          cell: (it) => <Name text={name(it)} href={objectLink(targetId(it.Silence.Target))} />,
        },
        { title: "Rule", width: 140, compact: "below", cell: (it) => it.Silence.Rule ?? "All rules" },
        { title: "Comment", compact: "below", cell: (it) => <Note text={it.Silence.Comment} /> },
        { title: "By", width: 160, cell: (it) => <Name text={actorName(it.Silence.By)} /> },
        { title: "Ends", width: 100, compact: "beside", cell: (it) => <Time at={it.Silence.Until} /> },
      ]}
      actions={{ count: 2.5, cell: (it) => <ActionButton action={endSilence(it)} /> }}
    />
  );
}

// Who has changed what, and what has fired?
import { Activity } from "lucide-preact";
import { describe, isNotable, isOfSelection } from "../../model/events";
import { events, urgentProblems } from "../../state/cluster";
import { refresh } from "../../state/live";
import { param, route } from "../../state/route";
import { can, tenantFor } from "../../state/session";
import { Segments } from "../../ui/controls";
import { Header, Tabs } from "../../ui/layout";
import { List } from "../../ui/list";
import { Empty } from "../../ui/states";
import { Name, None, Note, Time } from "../../ui/text";
import { Alerts, Silences } from "./alerts";
import { Channels, Sinks } from "./receivers";

function Events() {
  const show = param("show");
  const chosen = (events.value ?? []).filter(
    (it) => isOfSelection(it) && (show === "all" || (show ? it.Attributes.by : isNotable(it))),
  );
  // The highlights count the repeated failures of a task in one row.
  const groups = Map.groupBy(chosen, (it) =>
    !show && it.Type === "task" ? [it.Attributes.service, it.Name, it.Attributes.error].join() : it,
  );
  const rows = [...groups.values()].flatMap((all) =>
    all.slice(0, 1).map((it) => ({ ...describe(it), key: all.at(-1)?.Cursor ?? "", times: all.length })),
  );
  return (
    <List
      label="Events"
      query={{ data: events.value && rows, reload: refresh }}
      rowKey={(it) => it.key}
      open={(it) => it.href}
      text={(it) => [it.name, it.text, it.actor].join(" ")}
      tools={
        <Segments
          label="Show"
          name="show"
          choices={[
            ["", "Highlights"],
            ["changes", "By users"],
            ["all", "Everything"],
          ]}
        />
      }
      empty={<Empty icon={Activity} text="Nothing has happened recently." command="swarm events" />}
      columns={[
        {
          title: "Object",
          width: 260,
          cell: (it) => (
            <>
              <it.icon class="muted" />
              <Name text={it.name} href={it.href} />
            </>
          ),
        },
        {
          title: "Event",
          compact: "below",
          cell: (it) => (
            <>
              <Note text={it.text} />
              {it.times > 1 && <span class="count">{it.times}×</span>}
            </>
          ),
        },
        {
          title: "By",
          width: 180,
          compact: "below",
          cell: (it) => (it.actor ? <Name text={it.actor} /> : <None />),
        },
        { title: "Time", width: 110, numeric: true, compact: "beside", cell: (it) => <Time at={it.at} /> },
      ]}
    />
  );
}

export function ActivityScreen() {
  return (
    <>
      <Header title="Activity" subtitle="Who changed what, and which alerts fired" />
      <Tabs
        base={["activity"]}
        current={route.value.path[1]}
        tabs={[
          { id: "events", view: <Events /> },
          can("list alerts", "*") && { id: "alerts", count: urgentProblems.value.length, view: <Alerts /> },
          can("list alerts", "*") && { id: "silences", view: <Silences /> },
          (can("list alertchannels") || !!tenantFor("alertchannels")) && {
            id: "channels",
            view: <Channels />,
          },
          can("list logsinks") && { id: "sinks", title: "Log sinks", view: <Sinks /> },
        ]}
      />
    </>
  );
}

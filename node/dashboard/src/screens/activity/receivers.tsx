// Where alerts and logs are sent, and whether they arrive.
import { ScrollText, Send } from "lucide-preact";
import { get } from "../../api/client";
import type { Channel, Sink } from "../../api/types";
import { addChannel, removeChannel, testChannel } from "../../changes/alerts";
import { duration, number, some, sum } from "../../lib/format";
import { isPhone } from "../../state/browser";
import { onTypes, useQuery } from "../../state/query";
import { ActionButton } from "../../ui/actions";
import { List } from "../../ui/list";
import { Empty } from "../../ui/states";
import { type State, Status } from "../../ui/status";
import { Name, None, Note, Time } from "../../ui/text";

const REFRESH = { ...onTypes("cluster"), everyMs: 5000 };
const FAILING: State = { tone: "bad", word: "Failing" };
const WORKING: State = { tone: "good", word: "Delivering" };
const UNUSED: State = { tone: "idle", word: "Nothing sent" };

export function Channels() {
  return (
    <List
      label="Channels"
      query={useQuery("channels", () => get<Channel[]>("alerts/channels"), REFRESH)}
      rowKey={(it) => it.Name}
      text={(it) => [it.Name, it.Kind, it.Host].join(" ")}
      tools={<ActionButton action={addChannel()} primary />}
      empty={
        <Empty
          icon={Send}
          text="Alerts reach nobody until you add a channel."
          command="swarm alert channel add phone ntfy https://ntfy.example/site7"
        />
      }
      columns={[
        {
          title: "Name",
          cell: (it) => (
            <>
              <Name text={it.Name} />
              <span class="tag">{it.Kind}</span>
            </>
          ),
        },
        {
          title: "State",
          width: 130,
          compact: "below",
          cell: (it) => <Status {...(it.Error ? FAILING : it.DeliveredAt ? WORKING : UNUSED)} />,
        },
        { title: "Host", cell: (it) => <Note text={it.Host} /> },
        { title: "Last error", compact: "below", cell: (it) => <Note text={it.Error} /> },
        { title: "Waiting", width: 72, numeric: true, wideOnly: true, cell: (it) => it.Waiting || <None /> },
        { title: "Last delivery", width: 124, cell: (it) => <Time at={it.DeliveredAt} /> },
      ]}
      actions={{
        count: isPhone.value ? 2 : 4,
        cell: (it) => (
          <>
            <ActionButton action={testChannel(it)} iconFor={isPhone.value ? it.Name : undefined} />
            <ActionButton action={removeChannel(it)} iconFor={it.Name} />
          </>
        ),
      }}
    />
  );
}

function summarize(sink: Sink) {
  const statuses = sink.Nodes.flatMap((it) => it.Status ?? []);
  const failing = statuses.find((it) => it.FailingSince);
  const silent = some(sink.Nodes.filter((it) => !it.Status).map((it) => it.Hostname));
  const shipped = sum(statuses.map((it) => it.ShippedLines ?? 0));
  return {
    ...sink,
    shipped,
    state: failing ? FAILING : shipped > 0 ? WORKING : UNUSED,
    note: failing?.LastError ?? (silent && `No answer from ${silent}`),
    lost: sum(statuses.map((it) => it.LostLines ?? 0)),
    lag: Math.max(0, ...statuses.map((it) => it.LagMs ?? 0)),
  };
}

export function Sinks() {
  return (
    <List
      label="Log sinks"
      query={useQuery("sinks", async () => (await get<Sink[]>("log-sinks")).map(summarize), REFRESH)}
      rowKey={(it) => it.ID}
      text={(it) => [it.Name, it.Format, it.Address].join(" ")}
      empty={
        <Empty
          icon={ScrollText}
          text="Logs stay on the nodes until you add a sink."
          command="swarm log-sink create central loki https://logs.example"
        />
      }
      columns={[
        {
          title: "Name",
          cell: (it) => (
            <>
              <Name text={it.Name} />
              <span class="tag">{it.Format}</span>
            </>
          ),
        },
        { title: "State", width: 130, compact: "beside", cell: (it) => <Status {...it.state} /> },
        { title: "Address", compact: "below", cell: (it) => <Note text={it.Address} /> },
        { title: "Note", compact: "below", cell: (it) => <Note text={it.note} /> },
        { title: "Lag", width: 72, numeric: true, cell: (it) => duration(it.lag) },
        { title: "Lines sent", width: 110, numeric: true, wideOnly: true, cell: (it) => number(it.shipped) },
        { title: "Lost", width: 88, numeric: true, cell: (it) => number(it.lost) },
      ]}
    />
  );
}

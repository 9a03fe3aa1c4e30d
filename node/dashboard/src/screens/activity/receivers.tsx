// Where alerts and logs are sent, and whether they arrive.
import { ScrollText, Send } from "lucide-preact";
import { get } from "../../api/client";
import type { Channel, Sink } from "../../api/types";
import { addChannel, channelsOf, removeChannel, testChannel } from "../../changes/alerts";
import { swarmIn } from "../../lib/command";
import { duration, number, some, sum } from "../../lib/format";
import { isPhone } from "../../state/browser";
import { onTypes, useQuery } from "../../state/query";
import { tenantFor } from "../../state/session";
import { ActionButton } from "../../ui/actions";
import { List } from "../../ui/list";
import { Empty } from "../../ui/states";
import { type State, Status } from "../../ui/status";
import { Name, None, Note, Time } from "../../ui/text";

const REFRESH = { ...onTypes("cluster"), everyMs: 5000 };
const FAILING: State = { tone: "bad", word: "Failing" };
const WORKING: State = { tone: "good", word: "Delivering" };
const idle = (word: string): State => ({ tone: "idle", word });

/** The node records failures, but neither a test nor a heartbeat that has arrived. */
const isBeating = (it: Channel) => it.Kind === "heartbeat" && !it.Error;
const stateOf = (it: Channel) =>
  it.Error
    ? FAILING
    : isBeating(it) || it.DeliveredAt
      ? WORKING
      : idle(it.Waiting ? "Sending" : "No alert yet");

export function Channels() {
  const tenant = tenantFor("alertchannels");
  const load = () => get<Channel[]>("alerts/channels", channelsOf(tenant));
  return (
    <List
      label="Channels"
      query={useQuery(`channels ${tenant ?? ""}`, load, REFRESH)}
      rowKey={(it) => it.Name}
      text={(it) => [it.Name, it.Kind, it.Host].join(" ")}
      tools={
        <>
          {tenant && <span class="label muted">Channels of the tenant {tenant}</span>}
          <ActionButton action={addChannel()} primary />
        </>
      }
      empty={
        <Empty
          icon={Send}
          text={
            tenant ? "This tenant has no channel of its own." : "Alerts reach nobody until you add a channel."
          }
          command={swarmIn(tenant, "alert", "channel", "add", "phone", "ntfy", "https://ntfy.example/site7")}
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
          cell: (it) => <Status {...stateOf(it)} />,
        },
        { title: "Host", cell: (it) => <Note text={it.Host} /> },
        { title: "Last error", compact: "below", cell: (it) => <Note text={it.Error} /> },
        { title: "Waiting", width: 72, numeric: true, wideOnly: true, cell: (it) => it.Waiting || <None /> },
        {
          title: "Last delivery",
          width: 124,
          cell: (it) => (isBeating(it) ? <Note text="Every minute" /> : <Time at={it.DeliveredAt} />),
        },
      ]}
      actions={{
        count: isPhone.value ? 2 : 4,
        cell: (it) => (
          <>
            <ActionButton action={testChannel(it, tenant)} iconFor={isPhone.value ? it.Name : undefined} />
            <ActionButton action={removeChannel(it, tenant)} iconFor={it.Name} />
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
    state: failing ? FAILING : shipped > 0 ? WORKING : idle(silent ? "Unknown" : "Nothing sent"),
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

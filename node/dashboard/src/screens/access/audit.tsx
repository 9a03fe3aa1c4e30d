// The audit log of all nodes.
import { Ban, CircleX, ScrollText } from "lucide-preact";
import { type Api, get } from "../../api/client";
import { showDetails } from "../../changes/dialog";
import { Warnings } from "../../changes/plan";
import { DAY, HOUR, capital, clip } from "../../lib/format";
import { nodeTime } from "../../lib/timing";
import { actorName } from "../../model/events";
import { NamespaceTag } from "../../model/links";
import { useQuery } from "../../state/query";
import { namespace, param } from "../../state/route";
import { tenantFor } from "../../state/session";
import { Segments } from "../../ui/controls";
import { Facts } from "../../ui/layout";
import { List } from "../../ui/list";
import { Empty } from "../../ui/states";
import { type State, Status } from "../../ui/status";
import { Name, Note, Time } from "../../ui/text";

const RANGES = new Map([
  ["1h", HOUR],
  ["", DAY],
  ["7d", 7 * DAY],
  ["30d", 30 * DAY],
]);
const RESULTS: Record<Api["AuditResult"], State> = {
  ok: { tone: "good", word: "Done" },
  denied: { tone: "warning", word: "Denied", icon: Ban },
  failed: { tone: "idle", word: "Failed", icon: CircleX },
  unknown: { tone: "idle", word: "Unknown" },
};

function actionOf({ Verb = "", Object: object, Request }: Api["AuditEntry"]): string {
  if (object) return capital(`${Verb} ${object.replace(/ [0-9a-z]{25}(?= )/, "")}`);
  return Verb !== "login" && Request ? Request : capital(Verb);
}

function show(entry: Api["AuditEntry"]) {
  const facts = Object.entries(entry).map(([name, value]) => [name, clip(String(value))] as const);
  showDetails("Audit entry", <Facts rows facts={Object.fromEntries(facts)} />);
}

export function Audit() {
  const range = RANGES.get(param("range")) ?? DAY;
  const tenant = tenantFor("audit");
  const filters = { denied: param("show") === "denied", namespace: tenant ?? namespace.value };
  const load = () =>
    get<Api["AuditAnswer"]>("audit", {
      query: { ...filters, since: new Date(nodeTime() - range).toISOString() },
    });
  const query = useQuery(JSON.stringify([range, filters]), load, { everyMs: 15_000 });
  const rows = query.data?.Entries.map((entry, index) => ({ ...entry, entry, key: String(index) })).reverse();
  return (
    <>
      {tenant && <p class="label muted">These are the entries of the tenant {tenant}.</p>}
      <Warnings warnings={query.data?.Warnings.map(capital)} />
      <List
        label="Audit entries"
        query={{ ...query, data: rows }}
        rowKey={(it) => it.key}
        text={(it) => Object.values(it.entry).join(" ")}
        open={(it) => () => show(it.entry)}
        tools={
          <>
            <Segments
              label="Show"
              name="show"
              choices={[
                ["", "All"],
                ["denied", "Denied"],
              ]}
            />
            <Segments
              label="Time range"
              name="range"
              choices={[...RANGES.keys()].map((it) => [it, it || "24h"])}
            />
          </>
        }
        empty={
          <Empty
            icon={ScrollText}
            text="There are no entries in this time range."
            command="swarm audit --since 30d"
          />
        }
        columns={[
          { title: "Caller", width: 200, cell: (it) => <Name text={actorName(it.Caller) || "Anonymous"} /> },
          {
            title: "Action",
            compact: "below",
            cell: (it) => (
              <>
                <Note text={actionOf(it)} />
                <NamespaceTag name={it.Namespace} />
                {(it.Count ?? 1) > 1 && <span class="count">{it.Count}×</span>}
              </>
            ),
          },
          {
            title: "Result",
            width: 110,
            compact: "beside",
            cell: (it) => <Status {...RESULTS[it.Result ?? "ok"]} />,
          },
          { title: "From", width: 130, wideOnly: true, cell: (it) => <Note text={it.Address} /> },
          { title: "Node", width: 130, wideOnly: true, cell: (it) => <Note text={it.Node} /> },
          { title: "Time", width: 110, numeric: true, compact: "below", cell: (it) => <Time at={it.Time} /> },
        ]}
      />
    </>
  );
}

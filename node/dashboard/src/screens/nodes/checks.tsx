// What a node reports about itself: the findings of `swarm doctor`, and its paths to the other nodes.
import { Network } from "lucide-preact";
import { type Api, get } from "../../api/client";
import type { Finding, Node } from "../../api/types";
import { bytes, capital, number, percent } from "../../lib/format";
import { NodeName } from "../../model/links";
import { nodesById } from "../../state/cluster";
import { useQuery } from "../../state/query";
import { Empty, Loaded } from "../../ui/states";
import { type State, Status, ToneIcon } from "../../ui/status";
import { Table } from "../../ui/table";
import { Message, None, Note } from "../../ui/text";

const VERDICTS = { Bad: "bad", Warn: "warning", Ok: "good" } as const;
const PATHS = { up: "good", silent: "warning", connecting: "idle", idle: "idle" } as const;

export function Doctor({ node }: { node: Node }) {
  const query = useQuery(node.ID, () => get<Finding[]>("doctor", { query: { node: node.ID } }), {
    everyMs: 60_000,
  });
  const rank = (it: Finding) => Object.keys(VERDICTS).indexOf(it.Verdict);
  return (
    <Loaded query={query}>
      {(findings) => (
        <ul class="card divided">
          {findings
            .toSorted((a, b) => rank(a) - rank(b))
            .map((it) => (
              <li class="finding">
                <span role="img" aria-label={it.Verdict}>
                  <ToneIcon tone={VERDICTS[it.Verdict]} />
                </span>
                <span>{it.Check === "mtu" ? "MTU" : capital(it.Check)}</span>
                <div>
                  <p class="muted">
                    <Message text={it.Found} />
                  </p>
                  {it.Fix && (
                    <p>
                      <Message text={it.Fix} />
                    </p>
                  )}
                </div>
              </li>
            ))}
        </ul>
      )}
    </Loaded>
  );
}

function pathState(path: Api["PathEntry"]): State {
  // The kernel carries the traffic, so a path can outlive the daemon.
  if (nodesById.value.get(path.NodeID)?.Status.Reachability === "down")
    return { tone: "bad", word: "Node down" };
  if (path.State === "up" && (path.LostPermille ?? 0) >= 50)
    return { tone: "warning", word: "Loses packets" };
  return { tone: PATHS[path.State], word: capital(path.State) };
}

export function Paths({ node }: { node: Node }) {
  const query = useQuery(node.ID, () => get<Api["PathEntry"][]>("paths", { query: { node: node.ID } }), {
    everyMs: 5000,
  });
  return (
    <Loaded query={query}>
      {(paths) => (
        <Table
          label="Paths"
          rows={paths}
          rowKey={(it) => it.NodeID}
          empty={
            <Empty icon={Network} text="The containers of this node exchange no traffic with other nodes." />
          }
          columns={[
            { title: "To", cell: (it) => <NodeName id={it.NodeID} /> },
            {
              title: "State",
              width: 150,
              compact: "beside",
              cell: (it) => <Status {...pathState(it)} />,
            },
            {
              title: "Path",
              compact: "below",
              cell: (it) => <Note text={capital([it.Via, it.Address].filter(Boolean).join(" · "))} />,
            },
            {
              title: "Round trip",
              width: 96,
              numeric: true,
              compact: "below",
              cell: (it) => (it.RoundTripUs == null ? <None /> : `${number(it.RoundTripUs / 1000)} ms`),
            },
            {
              title: "Loss",
              width: 72,
              numeric: true,
              cell: (it) => (it.LostPermille == null ? <None /> : percent(it.LostPermille / 1000)),
            },
            { title: "MTU", width: 72, numeric: true, wideOnly: true, cell: (it) => it.MTU ?? <None /> },
            { title: "Sent", width: 96, numeric: true, cell: (it) => bytes(it.SentBytes) },
            { title: "Received", width: 104, numeric: true, cell: (it) => bytes(it.ReceivedBytes) },
          ]}
        />
      )}
    </Loaded>
  );
}

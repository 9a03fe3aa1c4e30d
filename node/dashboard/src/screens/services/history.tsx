// The versions of a service with their differences, and the runs of a job.
import { Play } from "lucide-preact";
import type { Api } from "../../api/client";
import type { Service } from "../../api/types";
import { Differences } from "../../changes/plan";
import { maySteer, rollBack } from "../../changes/services";
import { differences } from "../../changes/spec";
import { swarmIn } from "../../lib/command";
import { capital, clip, duration } from "../../lib/format";
import { actorName } from "../../model/events";
import { runState } from "../../model/states";
import { ActionButton } from "../../ui/actions";
import { Empty, Loaded } from "../../ui/states";
import { Status } from "../../ui/status";
import { Table } from "../../ui/table";
import { None, Note, Time } from "../../ui/text";
import { useDetails } from "./data";

type Version = Api["HistoryEntry"];

function Entry({ service, version, before }: { service: Service; version: Version; before?: Version }) {
  return (
    <li class="padded stack">
      <div class="row">
        <div class="title grow">
          <h2>Version {version.Version}</h2>
          {version.Current ? (
            <Status badge tone="good" word="Current" />
          ) : (
            !version.Ran && <span class="tag">Never ran fully</span>
          )}
          <span class="muted">
            {clip(capital(version.Cause))} <Time at={version.At} />
            {version.By && ` by ${actorName(version.By)}`}
          </span>
        </div>
        <ActionButton action={!version.Current && maySteer(service) && rollBack(service, version.Version)} />
      </div>
      {before && <Differences differences={differences(before.Spec, version.Spec)} />}
    </li>
  );
}

export function Versions({ service }: { service: Service }) {
  return (
    <Loaded query={useDetails<Version[]>(service, "/history")}>
      {(all) => (
        <ol class="card divided">
          {all.map((it, index) => (
            <Entry key={it.Version} service={service} version={it} before={all[index + 1]} />
          ))}
        </ol>
      )}
    </Loaded>
  );
}

export function Runs({ service }: { service: Service }) {
  return (
    <Loaded query={useDetails<Api["RunEntry"][]>(service, "/runs", true)}>
      {(runs) => (
        <Table
          label="Runs"
          rows={runs}
          rowKey={(it) => String(it.Number)}
          empty={
            <Empty
              icon={Play}
              text="This job has not run yet."
              command={swarmIn(service.Namespace, "service", "run", service.Name)}
            />
          }
          columns={[
            { title: "Run", width: 120, cell: (it) => `Run ${it.Number}` },
            {
              title: "State",
              width: 128,
              compact: "beside",
              cell: (it) => <Status {...runState(it.State)} />,
            },
            { title: "Started", width: 110, compact: "below", cell: (it) => <Time at={it.StartedAt} /> },
            { title: "Note", compact: "below", cell: (it) => <Note text={it.Reason} /> },
            {
              title: "Duration",
              width: 90,
              numeric: true,
              cell: (it) =>
                it.EndedAt ? duration(Date.parse(it.EndedAt) - Date.parse(it.StartedAt)) : <None />,
            },
            {
              title: "Succeeded",
              width: 100,
              numeric: true,
              cell: (it) => `${it.Succeeded} of ${it.Completions}`,
            },
            { title: "Failures", width: 90, numeric: true, cell: (it) => it.Failures || <None /> },
          ]}
        />
      )}
    </Loaded>
  );
}

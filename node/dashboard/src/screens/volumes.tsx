// Would my data survive?
import { HardDrive } from "lucide-preact";
import { type Api, get } from "../api/client";
import type { Volume, VolumeSizes } from "../api/types";
import { showDetails } from "../changes/dialog";
import { swarmIn } from "../lib/command";
import { bytes, some, sum } from "../lib/format";
import { NodeName } from "../model/links";
import { now } from "../state/browser";
import { nodesById } from "../state/cluster";
import { onTypes, useQuery } from "../state/query";
import { namespace } from "../state/route";
import { rights } from "../state/session";
import { Facts, Header } from "../ui/layout";
import { Empty } from "../ui/states";
import { type State, Status } from "../ui/status";
import { Command, None, Note, Tags, Time, pairs } from "../ui/text";
import { Objects } from "./objects";

const holders = (volume: Volume) => volume.Status?.Nodes ?? [];

function stateOf(volume: Volume): State {
  if (volume.Status?.Removing) return { tone: "busy", word: "Removing" };
  if (volume.Status?.Lost) return { tone: "bad", word: "Data lost" };
  if (holders(volume).some((it) => nodesById.value.get(it.ID)?.Status.Reachability === "down"))
    return { tone: "bad", word: "Node down" };
  return holders(volume).length > 0 || volume.Spec.FileSystem
    ? { tone: "good", word: "Available" }
    : { tone: "idle", word: "No data yet" };
}

type Backup = Api["BackupStatus"] | null;

function BackupAge({ backup }: { backup?: Backup }) {
  if (!backup) return <Note wraps text="No backup" />;
  const isOverdue = Date.parse(backup.OverdueAt ?? "") <= now.value;
  return (
    <span class="tags">
      {(isOverdue || backup.Failed) && <Status tone="warning" word={isOverdue ? "Overdue" : "Problem"} />}
      {backup.LastAt ? <Time at={backup.LastAt} /> : <Note text="None yet" />}
    </span>
  );
}

/** The restore of a site needs this backup besides those of the volumes. */
function ClusterBackup() {
  const { data } = useQuery(
    !!rights.value?.Admin && "backup",
    () => get<{ Status?: Backup }>("backup/policy"),
    onTypes("cluster"),
  );
  if (!data?.Status) return null;
  return <Facts facts={{ "Backup of the cluster": <BackupAge backup={data.Status} /> }} />;
}

function show(volume: Volume) {
  const { Name, Namespace, Labels } = volume.Spec;
  const words = volume.Status?.Backup ? ["backups", Name] : ["update", Name, "--backup-to", "NODE"];
  showDetails(
    `Volume ${Name}`,
    <>
      <Facts
        rows
        facts={{
          State: <Status {...stateOf(volume)} />,
          "Data on": some(
            holders(volume).map((it) => it.Hostname),
            20,
          ),
          "Used by": some(volume.Status?.Services ?? [], 20),
          Backup: <BackupAge backup={volume.Status?.Backup} />,
          Created: <Time at={volume.Meta.CreatedAt} />,
          Labels: <Tags items={pairs(Labels)} />,
        }}
      />
      <div class="stack tight">
        <h3 class="label">{volume.Status?.Backup ? "List the backups" : "Set up backups"}</h3>
        <Command text={swarmIn(Namespace, "volume", ...words)} />
      </div>
      <div class="stack tight">
        <h3 class="label">Save a copy</h3>
        <Command text={swarmIn(Namespace, "volume", "export", Name, "-o", `${Name}.tar`)} />
      </div>
      <div class="stack tight">
        <h3 class="label">Restore a copy</h3>
        <Command text={swarmIn(Namespace, "volume", "import", Name, `${Name}.tar`)} />
      </div>
    </>,
  );
}

export function VolumesScreen() {
  const sizes = useQuery("sizes", () => get<VolumeSizes>("volume-sizes", { namespace: "*" }), {
    ...onTypes("volume"),
    everyMs: 60_000,
  });
  const byVolume = Map.groupBy(sizes.data?.Sizes ?? [], (it) => it.ID);
  function size({ ID }: Volume) {
    const parts = byVolume.get(ID);
    return parts ? bytes(sum(parts.map((it) => it.Bytes))) : <None />;
  }
  return (
    <>
      <Header
        title="Volumes"
        subtitle="Data stay on the node that wrote them. A lost node loses the writes since its last backup."
      />
      <ClusterBackup />
      <Objects<Volume>
        kind="volume"
        show={show}
        empty={
          <Empty
            icon={HardDrive}
            text="There are no volumes yet."
            command={swarmIn(namespace.value, "volume", "create", "data")}
          />
        }
        columns={[
          { title: "State", width: 140, compact: "beside", cell: (it) => <Status {...stateOf(it)} /> },
          {
            title: "Node",
            compact: "below",
            cell: (it) => (
              <>
                <NodeName id={holders(it)[0]?.ID} />
                {holders(it).length > 1 && <span class="count">+{holders(it).length - 1}</span>}
              </>
            ),
          },
          { title: "Size", width: 90, numeric: true, compact: "below", cell: size },
          {
            title: "Backup",
            width: 200,
            compact: "below",
            cell: (it) => <BackupAge backup={it.Status?.Backup} />,
          },
        ]}
      />
    </>
  );
}

// Would my data survive?
import { HardDrive } from "lucide-preact";
import { get } from "../../api/client";
import type { Volume, VolumeSizes } from "../../api/types";
import { volumeActions } from "../../changes/volumes/actions";
import { swarmIn } from "../../lib/command";
import { bytes, sum } from "../../lib/format";
import { NodeName } from "../../model/links";
import { holders, volumeLink } from "../../model/volumes";
import { onTypes, useQuery } from "../../state/query";
import { namespace } from "../../state/route";
import { rights } from "../../state/session";
import { Facts, Header } from "../../ui/layout";
import { Empty } from "../../ui/states";
import { Status } from "../../ui/status";
import { None } from "../../ui/text";
import { Objects } from "../objects";
import { type Backup, BackupAge, stateOf } from "./cells";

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
        href={volumeLink}
        actions={volumeActions}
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

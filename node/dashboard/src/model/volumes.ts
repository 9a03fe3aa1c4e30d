// What the screens and the changes of volumes read.
import { type Api, get } from "../api/client";
import type { Copy, Transfer, Volume } from "../api/types";
import { swarmIn } from "../lib/command";
import { link } from "../state/route";

export const namespaceOf = (volume: Volume) => volume.Spec.Namespace ?? "default";
export const holders = (volume: Volume) => volume.Status?.Nodes ?? [];
export const volumeLink = (volume: Volume) => link(["volumes", namespaceOf(volume), volume.Spec.Name]);

export const volumeCommand = (volume: Volume, ...words: string[]) =>
  swarmIn(namespaceOf(volume), "volume", ...words);

/** Whether the files are in a directory of the cluster. Only such a volume has copies, and can move. */
export const isManaged = (volume: Volume) => !volume.Spec.FileSystem && !volume.Status?.Removing;

export const loadSettings = (volume: Volume) =>
  get<Api["BackupSettings"]>(`volumes/${volume.ID}/backup/policy`, { namespace: namespaceOf(volume) });

/** Has no time limit: the node has one for the target, and still lists the snapshots after it. */
export const loadCopies = (volume: Volume) =>
  get<Api["RestorePoints"]>(`volumes/${volume.ID}/backup/points`, {
    namespace: namespaceOf(volume),
    signal: undefined,
  });

export const kindOf = ({ Kind, ByNameOnly, Repository }: Copy) =>
  ByNameOnly && Repository ? `${Kind} of an earlier volume` : Kind;

export const describe = ({ IsMove, Volumes, To }: Transfer) =>
  `${IsMove ? "move" : "restore"} of ${Object.values(Volumes).sort().join(", ")} to ${To.Hostname}`;

// The changes of a volume's data that the caller may make.
import type { Volume } from "../../api/types";
import { isManaged } from "../../model/volumes";
import type { Action } from "../../ui/actions";
import { backUp, endBackups, scheduleBackups } from "./backups";
import { move } from "./move";
import { restore } from "./restore";

export function volumeActions(volume: Volume): Action[] {
  if (!isManaged(volume)) return [];
  return [backUp, scheduleBackups, restore, move, endBackups]
    .map((action) => action(volume))
    .filter((action) => action !== false);
}

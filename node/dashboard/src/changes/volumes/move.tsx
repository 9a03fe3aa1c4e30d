// Moves a volume and its tasks to another node. The plan is the node's dry run.
import { ArrowRightLeft } from "lucide-preact";
import { type Api, post } from "../../api/client";
import type { Volume } from "../../api/types";
import { option } from "../../lib/command";
import { some } from "../../lib/format";
import { nodeReference } from "../../model/links";
import { describe, holders, namespaceOf, volumeCommand } from "../../model/volumes";
import { nodesById } from "../../state/cluster";
import { can } from "../../state/session";
import { offer } from "../dialog";
import { SLOT_FIELD, nodeChoices, targetField } from "./places";
import { Progress } from "./progress";

export function move(volume: Volume) {
  const sources = nodeChoices((node) => holders(volume).some((it) => it.ID === node.ID));
  if (!can("update nodes") || sources.length === 0) return false;
  const namespace = namespaceOf(volume);
  async function create(body: Api["MoveRequest"]) {
    const { Transfer, Warnings } = await post<Api["MoveResponse"]>("transfers/create", { namespace, body });
    if (!Transfer) throw new Error(Warnings.join("; "));
    return Transfer;
  }
  return offer("Move", ArrowRightLeft, {
    title: `Move ${volume.Spec.Name}`,
    verb: "Move",
    done: `Move of ${volume.Spec.Name}`,
    fields: {
      from: { label: "From node", choices: sources, shownIf: () => sources.length > 1 },
      to: targetField(),
      slot: SLOT_FIELD,
    },
    plan: async ({ from, to, slot }) => {
      const request = { Volume: volume.ID, From: from, Slot: slot ? Number(slot) : null };
      const planned = await create({ ...request, To: to || null, DryRun: true });
      const target = nodesById.value.get(planned.To.ID);
      const pause = planned.Tasks.length > 0 ? `, and then restarts ${some(planned.Tasks, 20)} there` : "";
      let id = "";
      return {
        effect: `The ${describe(planned)} copies the files${pause}. The old node keeps a snapshot for 24 hours.`,
        command: volumeCommand(
          volume,
          "move",
          volume.Spec.Name,
          ...option("--from", holders(volume).length > 1 ? from : ""),
          ...option("--to", target ? nodeReference(target) : planned.To.ID),
          ...option("--slot", slot),
        ),
        apply: async () => {
          id = (await create({ ...request, To: planned.To.ID })).ID;
        },
        result: () => <Progress id={id} namespace={namespace} />,
      };
    },
  });
}

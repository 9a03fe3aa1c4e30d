// The fields that choose a node and a replica for a move or a restore.
import type { Node } from "../../api/types";
import { nodeReference } from "../../model/links";
import { nodeName, nodes } from "../../state/cluster";
import type { Choices } from "../../ui/controls";
import type { Field } from "../change";

export const nodeChoices = (keep: (node: Node) => boolean): Choices =>
  nodes.value.filter(keep).map((node) => [nodeReference(node), nodeName(node)]);

const takesData = (node: Node) => node.Spec.Role !== "witness" && node.Status.Reachability === "ready";

export const targetField = (): Field => ({
  label: "To node",
  half: true,
  choices: [["", "Automatic"], ...nodeChoices(takesData)],
});

export const SLOT_FIELD: Field = {
  label: "Slot",
  kind: "integer",
  half: true,
  optional: true,
  placeholder: "All",
};

// The state of the connection to the node, and what it means for changes.
import { computed, signal } from "@preact/signals";

export const connection = signal<"live" | "no-quorum" | "lost">("live");
export const isConnected = computed(() => connection.value !== "lost");

/** When the data were last known to be current. */
export const currentAt = signal<number | undefined>(undefined);

/** Why no change is possible now. */
export const changesBlocked = computed(() => {
  if (connection.value === "lost") return "Changes are disabled: the node does not answer.";
  if (connection.value === "no-quorum") return "Changes are disabled: this node reaches no quorum.";
  return undefined;
});

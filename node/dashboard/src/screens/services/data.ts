// Reads the details of one service, and reads them again after its events.
import { read } from "../../api/client";
import type { ClusterEvent, Service } from "../../api/types";
import { useQuery } from "../../state/query";

/** Reads `/v1/services/ID` with `suffix`. `withTasks` also reloads after the events of tasks and nodes. */
export function useDetails<T>({ ID, Namespace }: Service, suffix: string, withTasks = false) {
  const path = `services/${ID}${suffix}`;
  const on = (event: ClusterEvent) =>
    event.Action !== "remove" &&
    (event.ID === ID || (withTasks && (event.Attributes.service === ID || event.Type === "node")));
  return useQuery(path, () => read<T>(path, { namespace: Namespace }), { on });
}

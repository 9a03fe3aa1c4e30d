// What all screens know of the cluster. live.ts keeps it current.
import { computed, signal } from "@preact/signals";
import type { Alert, ClusterEvent, Node, Summary, Target } from "../api/types";
import { compare } from "../lib/format";
import { isSelected } from "./route";
import { can } from "./session";

export const snapshot = signal<
  { summary: Summary; nodes: Node[]; alerts: Alert[]; alertsFailure?: string } | undefined
>(undefined);
/** Why the last attempt to read the snapshot has failed. */
export const failure = signal<string | undefined>(undefined);
/** Newest first. */
export const events = signal<ClusterEvent[] | undefined>(undefined);

const byId = <T extends { ID: string }>(items: T[]) => new Map(items.map((item) => [item.ID, item]));

export const allServices = computed(() =>
  (snapshot.value?.summary.Services ?? []).toSorted((a, b) => compare(a.Name, b.Name)),
);
export const servicesById = computed(() => byId(allServices.value));
export const services = computed(() => allServices.value.filter((it) => isSelected(it.Namespace)));
export const usersOf = (id: string) => allServices.value.filter((it) => it.Uses.includes(id));

export const tasksByService = computed(() =>
  Map.groupBy(snapshot.value?.summary.Tasks ?? [], (it) => it.Service),
);
export const tasks = computed(() => services.value.flatMap((it) => tasksByService.value.get(it.ID) ?? []));
export const tasksByNode = computed(() => Map.groupBy(tasks.value, (it) => it.Node));

export const nodes = computed(() =>
  (snapshot.value?.nodes ?? []).toSorted((a, b) => compare(a.Description.Hostname, b.Description.Hostname)),
);
export const nodesById = computed(() => byId(nodes.value));
const nodesByHostname = computed(() => Map.groupBy(nodes.value, (it) => it.Description.Hostname));

/** The host name, with the start of the id if several nodes share it. */
export function nodeName({ ID, Description: { Hostname } }: Node): string {
  return nodesByHostname.value.get(Hostname)?.[1] ? `${Hostname} (${ID.slice(0, 6)})` : Hostname;
}

export function nameOfNode(id?: string | null): string | undefined {
  const node = nodesById.value.get(id ?? "");
  return node && nodeName(node);
}

export const thisNode = computed(() => nodes.value.find((it) => it.Self));
export const reservedOn = (node: Node) =>
  snapshot.value?.summary.Nodes.find((it) => it.ID === node.ID)?.Reserved;

export function targetId(target: Target): string {
  if (target === "Cluster") return target;
  if ("Fleet" in target) return target.Fleet;
  if ("Volume" in target) return target.Volume;
  return "Service" in target ? target.Service : target.Node;
}

export const isOpen = (alert: Alert) => alert.State === "pending" || alert.State === "firing";
export const isShown = ({ Problem }: Alert) => !Problem.Namespace || isSelected(Problem.Namespace);

const openAlerts = computed(() => (snapshot.value?.alerts ?? []).filter(isOpen));
export const problemsByTarget = computed(() =>
  Map.groupBy(openAlerts.value, (it) => targetId(it.Problem.Target)),
);

function causeOf({ Problem: { CausedBy } }: Alert): string | undefined {
  const cause = CausedBy && problemsByTarget.value.get(targetId(CausedBy))?.[0];
  return cause && isShown(cause) && !cause.Problem.CausedBy ? cause.ID : undefined;
}

/** The current problems of the selected namespace, by the id of the problem that causes them. */
export const consequences = computed(() => Map.groupBy(openAlerts.value.filter(isShown), causeOf));
/** A tenant cannot mend a node. A node that is down concerns the tenant only if its services suffer. */
const concernsCaller = ({ ID, Problem }: Alert) =>
  Problem.Rule !== "node-down" || can("get nodes/stats") || consequences.value.has(ID);

/** The current problems that no other problem explains, worst first and silenced last. */
export const problems = computed(() =>
  (consequences.value.get(undefined) ?? [])
    .filter(concernsCaller)
    .toSorted((a, b) => Number(!!a.SilencedUntil) - Number(!!b.SilencedUntil)),
);

export const urgentProblems = computed(() => problems.value.filter((it) => !it.SilencedUntil));

// Events as short phrases.
import {
  Bell,
  SquareDot,
  Box,
  HardDrive,
  KeyRound,
  Layers,
  type LucideIcon,
  Server,
  TriangleAlert,
} from "lucide-preact";
import type { ClusterEvent } from "../api/types";
import { capital, count } from "../lib/format";
import { nameOfNode, nodes, servicesById } from "../state/cluster";
import { isSelected, namespace } from "../state/route";
import { objectLink } from "./links";

const ICONS: Record<string, LucideIcon> = { service: Box, task: SquareDot, node: Server, volume: HardDrive };
const ACTIONS: Record<string, string> = { create: "created", update: "changed", remove: "removed" };
const UPDATES: Record<string, string> = {
  completed: "update completed",
  paused: "update paused",
  canary: "canary waits",
};

const join = (...parts: (string | false | undefined)[]) => parts.filter(Boolean).join(" · ");

/** Replaces "uid 0 on 178d3xgapqc7" with "root on rack-1". */
export function actorName(actor = ""): string {
  const hostname = (id: string) => nodes.value.find((it) => it.ID.startsWith(id))?.Description.Hostname ?? id;
  if (/^(user|account):/.test(actor)) return actor.replace(/ on \w+$/, "");
  return actor.replace(/^uid 0\b/, "root").replace(/(?<= on )\w{12,}/, hostname);
}

function phrase({ Type, Action, Attributes: it }: ClusterEvent): string {
  const plain = `${Type} ${ACTIONS[Action] ?? Action}`;
  if (Action === "remove") return plain;
  switch (Type) {
    case "task": {
      const node = nameOfNode(it.node);
      const state = it.state === "Running" && it.desired !== "Running" ? "stopping" : (it.state ?? plain);
      return join(node ? `${state} on ${node}` : state, it.error, it.health);
    }
    case "service":
      if (it.run)
        return join(`run ${it.run} ${it.phase === "active" ? "started" : (it.phase ?? "")}`, it.reason);
      if (it.container_on) return plain.replace("service", "container");
      return join(
        it.update && !(it.by && it.update.endsWith("completed"))
          ? (UPDATES[it.update] ?? it.update.replace("_", " "))
          : plain,
        it.replicas && count(Number(it.replicas), "replica"),
        it.reason,
      );
    case "node":
      if (Action === "create") return `joined as ${it.role ?? "node"}`;
      return join(
        it.by ? plain : it.state,
        it.availability !== "active" && it.availability,
        it.labels,
        it.message,
      );
    default:
      return it.alert ?? it.access?.replace(/ [0-9a-z]{25}\b/, "") ?? plain;
  }
}

export function describe(event: ClusterEvent) {
  const { alert, access, by, service } = event.Attributes;
  const [name, icon] = alert
    ? ["Alerts", Bell]
    : access
      ? ["Access", KeyRound]
      : [
          event.Type === "cluster" ? "Cluster" : (nameOfNode(event.ID) ?? event.Name),
          ICONS[event.Type] ?? Layers,
        ];
  return {
    key: event.Cursor ?? "",
    at: event.Time,
    name: name.replace("//", "/"),
    icon: event.Attributes.error || event.Attributes.state === "Down" ? TriangleAlert : icon,
    text: capital(phrase(event).replace(/^(create|remove|update|change) /, "$1d ")),
    actor: actorName(by),
    href: objectLink(service ?? event.ID),
  };
}

/** Leaves out the steps that every task goes through. */
export function isNotable({ Type, Action, Attributes }: ClusterEvent): boolean {
  if (Type === "task") return Action !== "remove" && !!Attributes.error && Attributes.desired === "Running";
  if (Attributes.deleted && Type === "service") return false;
  return Type !== "cluster" || Object.keys(Attributes).length > 0;
}

export function isOfSelection(event: ClusterEvent): boolean {
  const service = servicesById.value.get(event.Attributes.service ?? event.ID);
  return service ? isSelected(service.Namespace) : !namespace.value || event.Type === "node";
}

// Removes volumes, networks, configs and secrets.
import { Trash2 } from "lucide-preact";
import { remove } from "../api/client";
import { swarmIn } from "../lib/command";
import { usersOf } from "../state/cluster";
import { can } from "../state/session";
import { offer } from "./dialog";

/** The name of each kind in rights. */
export const RESOURCES = {
  volume: "persistentvolumeclaims",
  network: "networks",
  config: "configmaps",
  secret: "secrets",
};

export type Kind = keyof typeof RESOURCES;

export interface Named {
  ID: string;
  Meta: { UpdatedAt: string };
  Spec: { Name: string; Namespace?: string };
}

export function removeObject(kind: Kind, { ID, Spec: { Name, Namespace: namespace = "default" } }: Named) {
  if (!can(`delete ${RESOURCES[kind]}`, namespace) || usersOf(ID).length > 0) return false;
  const hasData = kind !== "network";
  return offer("Remove", Trash2, {
    title: `Remove the ${kind} ${Name}`,
    verb: "Remove",
    done: `Removed ${Name}`,
    danger: true,
    typedName: hasData ? Name : undefined,
    plan: () => ({
      effect: hasData
        ? `The ${kind} and its data are deleted on all nodes. This cannot be undone.`
        : "The network is removed, and its subnet becomes free.",
      command: swarmIn(namespace, kind, "rm", Name),
      apply: () => remove(`${kind}s/${ID}`, { namespace }),
    }),
  });
}

// Everything that the palette can find.
import {
  SquareDot,
  Box,
  HardDrive,
  Keyboard,
  Layers,
  LogOut,
  type LucideIcon,
  ScrollText,
  Server,
  Shapes,
  SunMoon,
} from "lucide-preact";
import { read } from "../api/client";
import type { Volume } from "../api/types";
import { createToken, inviteUser } from "../changes/access";
import { addChannel } from "../changes/alerts";
import { clientFileAction } from "../changes/client-files";
import { createContent } from "../changes/contents";
import { createTenant } from "../changes/namespaces";
import { addNode, nodeActions } from "../changes/nodes";
import { type Named, RESOURCES } from "../changes/objects";
import { serviceActions } from "../changes/services";
import { volumeActions } from "../changes/volumes/actions";
import { capital } from "../lib/format";
import { idOf, kindLink, kubernetesLink, loadKinds, loadTable, titleOf } from "../model/kubernetes";
import { nodeLink, serviceLink } from "../model/links";
import { volumeLink } from "../model/volumes";
import { switchTheme } from "../state/browser";
import { nodeName, allServices, nodes, tasksByService } from "../state/cluster";
import { go, link } from "../state/route";
import { can, namespaces, signOut } from "../state/session";
import type { Action } from "../ui/actions";
import { showHelp } from "./help";
import { allowedScreens } from "./screens";

export interface Entry extends Action {
  kind: string;
  namespace?: string;
}

function place(kind: string, icon: LucideIcon, label: string, href: () => string, namespace?: string): Entry {
  return { kind, icon, label, namespace, run: () => go(href()) };
}

function actions(all: (Action | false)[], object = "", namespace?: string): Entry[] {
  return all
    .filter((it) => it !== false)
    .map((it) => ({ ...it, kind: "Action", label: `${it.label} ${object}`.trim(), namespace }));
}

export function knownEntries(): Entry[] {
  const services = allServices.value;
  return [
    ...allowedScreens().map((it) => place("Screen", it.icon, it.title, () => link([it.id]))),
    ...services.map((it) => place("Service", Box, it.Name, () => serviceLink(it), it.Namespace)),
    ...nodes.value.map((it) => place("Node", Server, nodeName(it), () => nodeLink(it))),
    ...namespaces.value.map((ns) => place("Namespace", Layers, ns, () => link([], { ns }))),
    ...services
      .filter((it) => can("get pods/log", it.Namespace))
      .map((it) =>
        place("Logs", ScrollText, `Logs of ${it.Name}`, () => serviceLink(it, "logs"), it.Namespace),
      ),
    ...services.flatMap((it) => actions(serviceActions(it), it.Name, it.Namespace)),
    ...nodes.value.flatMap((it) => actions(nodeActions(it), nodeName(it))),
    ...actions([addNode(), inviteUser(), createToken(), createTenant(), addChannel()]),
    ...actions([createContent("secret"), createContent("config")]),
    ...actions([clientFileAction("kubectl"), clientFileAction("docker")]),
    { kind: "Page", icon: SunMoon, label: "Switch theme", run: switchTheme },
    { kind: "Page", icon: Keyboard, label: "Keyboard shortcuts", run: showHelp },
    { kind: "Page", icon: LogOut, label: "Sign out", run: signOut },
    ...services.flatMap(({ ID, Namespace, Name }) =>
      (tasksByService.value.get(ID) ?? []).map((task) =>
        place(
          "Task",
          SquareDot,
          task.Name,
          () => link(["services", Namespace, Name], { q: task.Name }),
          Namespace,
        ),
      ),
    ),
  ];
}

const volumeEntries = (volume: Volume) => [
  place("Volume", HardDrive, volume.Spec.Name, () => volumeLink(volume), volume.Spec.Namespace),
  ...actions(volumeActions(volume), volume.Spec.Name, volume.Spec.Namespace),
];

/** Workloads, claims, ConfigMaps and Secrets are found as the native objects that are made from them. */
const SEARCHED = ["services", "ingresses.networking.k8s.io"];

async function kubernetesEntries(): Promise<Entry[]> {
  const kinds = await loadKinds("");
  const objects = kinds
    .filter((it) => SEARCHED.includes(idOf(it)))
    .map(async (kind) =>
      (await loadTable(kind, "")).rows.map(({ object: { metadata: it } }) =>
        place(`Kubernetes ${kind.kind}`, Shapes, it.name, () => kubernetesLink(kind, it), it.namespace),
      ),
    );
  const lists = kinds.map((it) => place("Kubernetes kind", Shapes, titleOf(it), () => kindLink(it)));
  return [...(await Promise.all(objects)).flat(), ...lists];
}

export async function loadEntries(): Promise<Entry[]> {
  const kinds = Object.entries(RESOURCES).filter(([, resource]) => can(`list ${resource}`, "*"));
  const lists = kinds.map(async ([kind]) => {
    if (kind === "volume")
      return (await read<Volume[]>("volumes", { namespace: "*" })).flatMap(volumeEntries);
    const objects = await read<Named[]>(`${kind}s`, { namespace: "*" });
    return objects.map(({ Spec }) =>
      place(
        capital(kind),
        Layers,
        Spec.Name,
        () => link(["resources", `${kind}s`], { q: Spec.Name, ns: "" }),
        Spec.Namespace,
      ),
    );
  });
  // A site of version 0.12 does not list its kinds.
  return (await Promise.all([...lists, kubernetesEntries().catch(() => [])])).flat();
}

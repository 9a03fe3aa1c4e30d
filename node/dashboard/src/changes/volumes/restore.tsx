// Restores a backup or a snapshot: with the other volumes of the same tasks, alone, or into a new volume.
import { ArchiveRestore } from "lucide-preact";
import { type Api, get, isRefusal, post, remove } from "../../api/client";
import type { Copy, Volume } from "../../api/types";
import { option } from "../../lib/command";
import { exactTime, some } from "../../lib/format";
import { holders, isManaged, kindOf, loadCopies, namespaceOf, volumeCommand } from "../../model/volumes";
import { can } from "../../state/session";
import type { Change, Field } from "../change";
import { offerLoaded } from "../dialog";
import { SLOT_FIELD, targetField } from "./places";
import { Progress } from "./progress";

type Key = "from" | "scope" | "into" | "node" | "slot";
type Request = Api["RestoreRequest"];

const names = (volumes: Volume[]) => volumes.map((it) => it.Spec.Name);

/** The other volumes of the same services, or of the same backups, each with its copies. */
async function loadCompanions(volume: Volume, copies: Copy[]) {
  const all = (await get<Volume[]>("volumes", { namespace: namespaceOf(volume) })).filter(isManaged);
  // After the removal of the services, only the backups tell which volumes belong together.
  const saved = volume.Status?.Services.length ? [] : copies.flatMap((it) => it.With ?? []);
  const found = new Set(all.filter((it) => it.ID === volume.ID || saved.includes(it.ID)));
  for (const { Status } of found)
    for (const other of all)
      if (other.Status?.Services.some((name) => Status?.Services.includes(name))) found.add(other);
  const others = [...found].filter((it) => it.ID !== volume.ID);
  return Promise.all(others.map(async (it) => ({ ...it, copies: (await loadCopies(it)).Points })));
}

const isSameRun = (a: Copy, b: Copy) => a.Name === b.Name || (a.Time === b.Time && a.Host === b.Host);

const begin = (id: string, namespace: string, body: Request) =>
  post<Api["Restoring"]>(`volumes/${id}/restore`, { namespace, body });

async function beginInto(Name: string, namespace: string, body: Request) {
  const { ID } = await post("volumes/create", { namespace, body: { Name } });
  try {
    return await begin(ID, namespace, body);
  } catch (error) {
    if (isRefusal(error)) await remove(`volumes/${ID}`, { namespace }).catch(() => undefined);
    throw error;
  }
}

function fieldsOf(copies: Copy[], hasCompanions: boolean, chosen?: string): Record<Key, Field> {
  // A snapshot has one name on all of its nodes.
  const hosts = (name: string) => some(copies.filter((it) => it.Name === name).map((it) => it.Host));
  const label = (copy: Copy) => `${exactTime(copy.Time)}, ${kindOf(copy)} on ${hosts(copy.Name)}`;
  const scopes = {
    ...(hasCompanions && { all: "All volumes of its tasks" }),
    one: "Only this volume",
    new: "A new volume",
  };
  return {
    from: {
      label: "Backup or snapshot",
      value: chosen ?? copies.findLast((it) => !it.ByNameOnly)?.Name,
      choices: [...new Map(copies.toReversed().map((it) => [it.Name, label(it)]))],
    },
    scope: { label: "Restore into", choices: Object.entries(scopes) },
    into: { label: "Name of the new volume", shownIf: ({ scope }) => scope === "new" },
    node: targetField(),
    slot: { ...SLOT_FIELD, shownIf: ({ scope }) => scope !== "new" },
  };
}

async function restoring(volume: Volume, chosen?: string): Promise<Change<Key>> {
  const namespace = namespaceOf(volume);
  const { Points, Warnings } = await loadCopies(volume);
  if (Points.length === 0) throw new Error(Warnings[0] ?? "This volume has no backup or snapshot.");
  const companions = await loadCompanions(volume, Points);
  return {
    title: `Restore ${volume.Spec.Name}`,
    verb: "Restore",
    done: `Restore of ${volume.Spec.Name}`,
    danger: true,
    warning: Warnings[0],
    fields: fieldsOf(Points, companions.length > 0, chosen),
    plan: ({ from, scope, into, node, slot }) => {
      const copy = Points.find((it) => it.Name === from);
      if (!copy) throw new Error("This copy no longer exists. Choose another one.");
      const isNew = scope === "new";
      const others = companions.filter(
        ({ copies }) => scope === "all" && copies.some((it) => isSameRun(it, copy)),
      );
      const left = isNew ? [] : companions.filter((it) => !others.includes(it));
      const restored = names([volume, ...others]);
      const isElsewhere = !copy.Repository && holders(volume).every((it) => it.ID !== copy.FoundOn);
      const place = node || (isElsewhere && copy.Host);
      const state = `the state of ${exactTime(copy.Time)}${place ? `, on ${place}` : ""}`;
      const request = { From: from, Node: node || null };
      let transfers: string[] = [];
      return {
        effect: isNew
          ? `The new volume ${into} gets ${state}. The present data stay in service.`
          : `The data of ${restored.join(", ")} return to ${state}, and their tasks restart. The present data stay for 24 hours as a snapshot.`,
        warnings: names(left).map(
          (name) =>
            `${name} ${scope === "all" ? "has no readable copy of this instant, and " : ""}keeps its present data, which may not fit the restored data.`,
        ),
        command: volumeCommand(
          volume,
          "restore",
          ...restored,
          "--from",
          from,
          ...option("--node", node),
          ...(isNew ? ["--into", into] : option("--slot", slot)),
        ),
        apply: async () => {
          const begun = isNew
            ? await beginInto(into, namespace, { ...request, Source: volume.ID })
            : await begin(volume.ID, namespace, {
                ...request,
                Slot: slot ? Number(slot) : null,
                With: others.map((it) => it.ID),
              });
          transfers = begun.Transfers;
          return begun;
        },
        result: () => transfers.map((id) => <Progress key={id} id={id} namespace={namespace} />),
      };
    },
  };
}

export const restore = (volume: Volume, copy?: Copy) =>
  can("create persistentvolumeclaims/data", namespaceOf(volume)) &&
  offerLoaded("Restore", ArchiveRestore, () => restoring(volume, copy?.Name));

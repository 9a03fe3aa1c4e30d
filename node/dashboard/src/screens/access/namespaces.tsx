// Namespaces, and how much of their quota they use.
import { Folder, ShieldCheck } from "lucide-preact";
import { type Api, read } from "../../api/client";
import { createTenant, editQuota } from "../../changes/namespaces";
import { bytes, cores, count, matches, number, some } from "../../lib/format";
import { allServices } from "../../state/cluster";
import { onTypes, useQuery } from "../../state/query";
import { link, param } from "../../state/route";
import { ActionButton } from "../../ui/actions";
import { Filter } from "../../ui/controls";
import { Loaded, NoMatch } from "../../ui/states";
import { Bar, Notice } from "../../ui/status";
import { Name, Tags } from "../../ui/text";

type Entry = Api["NamespaceEntry"];

const QUOTAS = [
  ["CPUMilli", "CPU", cores],
  ["MemoryBytes", "Memory", bytes],
  ["ReservedCPUMilli", "Reserved CPU", cores],
  ["ReservedMemoryBytes", "Reserved memory", bytes],
  ["Tasks", "Tasks", number],
] as const;

function Card({ entry }: { entry: Entry }) {
  const { Name: name = "default", Level: level, Quota: quota = {}, Allow: allowed = [] } = entry.Spec ?? {};
  const violating = Object.keys(entry.Violations ?? {});
  const [Icon, kind] = entry.Tenant == null ? [Folder, "Not isolated"] : [ShieldCheck, "Tenant"];
  return (
    <li class="card padded stack">
      <div class="row">
        <div class="grow">
          <h2 class="row">
            <Icon class="muted" />
            <Name text={name} href={link(["services"], { ns: name })} />
          </h2>
          <span class="label muted">
            {kind} · {level} ·{" "}
            {count(allServices.value.filter((it) => it.Namespace === name).length, "service")}
          </span>
        </div>
        <ActionButton action={editQuota(entry)} iconFor={name} />
      </div>
      {QUOTAS.map(([key, title, format], index) => {
        const [limit, used] = [quota[key], entry.Used?.[key] ?? 0];
        return (
          (limit != null || index < 2) && (
            <div class="row">
              <span class="meter digits">
                <span>
                  <span class="muted">{title}</span>
                  {limit == null ? (
                    <span class="muted">No quota</span>
                  ) : (
                    `${format(used)} of ${format(limit)}`
                  )}
                </span>
                <Bar share={limit ? used / limit : 0} />
              </span>
            </div>
          )
        );
      })}
      {quota.StorageBytes != null && (
        <p class="label muted">Storage: up to {bytes(quota.StorageBytes)} on each node</p>
      )}
      {allowed.length > 0 && <Tags items={allowed} />}
      {violating.length > 0 && <Notice tone="warning">Against these settings: {some(violating)}</Notice>}
    </li>
  );
}

export function Namespaces() {
  const query = useQuery("namespaces", () => read<Entry[]>("namespaces"), {
    ...onTypes("cluster", "service"),
    everyMs: 15_000,
  });
  return (
    <>
      <div class="toolbar">
        <Filter label="Filter namespaces" />
        <ActionButton action={createTenant()} primary />
      </div>
      <Loaded query={query}>
        {(all) => {
          const found = all.filter((it) => matches(it.Spec?.Name ?? "default", param("q")));
          return found.length > 0 ? (
            <ul class="cards">
              {found.map((it) => (
                <Card key={it.Spec?.Name} entry={it} />
              ))}
            </ul>
          ) : (
            <div class="card">
              <NoMatch />
            </div>
          );
        }}
      </Loaded>
    </>
  );
}

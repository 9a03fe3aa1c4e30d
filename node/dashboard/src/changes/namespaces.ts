// Creates tenants, and changes the quota of a namespace.
import { Pencil, Plus } from "lucide-preact";
import { type Api, post } from "../api/client";
import { option, swarm } from "../lib/command";
import { can } from "../state/session";
import type { Field } from "./change";
import { offer } from "./dialog";
import { differences } from "./spec";

const GIB = 2 ** 30;

function quotaFields({ CPUMilli, MemoryBytes }: Api["Quota"] = {}) {
  const field = (label: string, amount: number | null | undefined, unit: number): Field => ({
    label,
    kind: "decimal",
    half: true,
    optional: true,
    placeholder: "No limit",
    value: amount == null ? "" : String(amount / unit),
  });
  return { cpu: field("CPU (cores)", CPUMilli, 1000), memory: field("Memory (GiB)", MemoryBytes, GIB) };
}

function parseQuota(cpu: string, memory: string) {
  const amount = (text: string, unit: number) => (text ? Math.round(Number(text) * unit) : null);
  return {
    quota: { CPUMilli: amount(cpu, 1000), MemoryBytes: amount(memory, GIB) },
    text: `cpu=${cpu || "none"},memory=${memory ? `${memory}g` : "none"}`,
  };
}

export const createTenant = () =>
  can("create namespaces") &&
  offer("Create tenant", Plus, {
    title: "Create a tenant",
    verb: "Create tenant",
    done: "Tenant created",
    fields: { name: { label: "Name", placeholder: "shop" }, ...quotaFields() },
    plan: ({ name, cpu, memory }) => {
      const { quota, text } = parseQuota(cpu, memory);
      return {
        effect: `${name} becomes an isolated namespace at the level baseline, with its own networks, images and user ids.`,
        command: swarm("namespace", "create", name, ...option("--quota", (cpu || memory) && text)),
        apply: () => post("namespaces", { body: { Name: name, Level: "baseline", Quota: quota } }),
      };
    },
  });

export function editQuota({ Spec = {}, Version }: Api["NamespaceEntry"]) {
  const name = Spec.Name ?? "default";
  return (
    can("update namespaces") &&
    offer("Edit quota", Pencil, {
      title: `Quota of ${name}`,
      verb: "Save",
      done: "Quota saved",
      fields: quotaFields(Spec.Quota),
      plan: ({ cpu, memory }) => {
        const { quota, text } = parseQuota(cpu, memory);
        const body = { ...Spec, Quota: { ...Spec.Quota, ...quota } };
        return {
          effect: "The quota applies to later changes. No task restarts.",
          differences: differences(Spec, body),
          command: swarm("namespace", "update", name, "--quota", text),
          apply: () => post(`namespaces/${name}/update`, { body, query: { version: Version ?? undefined } }),
        };
      },
    })
  );
}

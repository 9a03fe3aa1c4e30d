// Reads Kubernetes objects. The node chooses the kinds that the caller may list, and the columns of their tables.
import { get } from "../api/client";
import { compare } from "../lib/format";
import { isRecord } from "../lib/patch";
import { link } from "../state/route";

export interface Kind {
  apiVersion: string;
  kind: string;
  plural: string;
  namespaced: boolean;
  custom: boolean;
}

export interface Metadata {
  name: string;
  namespace?: string;
  creationTimestamp?: string;
}

export interface Row {
  cells: unknown[];
  object: { metadata: Metadata };
}

export interface Table {
  metadata: { continue?: string };
  columnDefinitions: { name: string; priority?: number }[];
  rows: Row[];
}

export const ROWS_MAX = 2000;
/** Stands in a link for the namespace of an object that has none. */
export const NO_NAMESPACE = "-";
const AS_TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io";

const groupOf = ({ apiVersion }: Kind) => apiVersion.split("/").at(-2);
/** The kind as kubectl names it, like `deployments.apps`. */
export const idOf = (kind: Kind) => [kind.plural, groupOf(kind) ?? []].flat().join(".");
export const titleOf = (kind: Kind) => (kind.custom ? `${kind.kind} (${groupOf(kind) ?? ""})` : kind.kind);
export const isSecret = (kind: Kind) => idOf(kind) === "secrets";

export const kindLink = (kind: Kind) => link(["kubernetes"], { kind: idOf(kind) });
export const kubernetesLink = (kind: Kind, { namespace, name }: Metadata) =>
  link(["kubernetes", idOf(kind), namespace ?? NO_NAMESPACE, name]);

export async function loadKinds(namespace: string): Promise<Kind[]> {
  const kinds = await get<Kind[]>("kinds", { root: "api/", query: { namespace } });
  return kinds.sort((a, b) => compare(titleOf(a), titleOf(b)));
}

function list<T>(kind: Kind, namespace: string, query: Record<string, string | number>, accept?: string) {
  const place = kind.namespaced && namespace ? `namespaces/${encodeURIComponent(namespace)}/` : "";
  const root = groupOf(kind) ? "apis/" : "api/";
  return get<T>(`${kind.apiVersion}/${place}${kind.plural}`, { root, query, accept });
}

export const loadTable = (kind: Kind, namespace: string) =>
  list<Table>(kind, namespace, { limit: ROWS_MAX }, AS_TABLE);

/** The object as `kubectl get` prints it; `null` if it does not exist. It needs only the right to list its kind. */
export async function loadObject(kind: Kind, namespace: string, name: string) {
  type Found = Record<string, unknown> & { metadata: object };
  const query = { fieldSelector: `metadata.name=${name.replace(/[\\,=]/g, "\\$&")}` };
  // The node decrypts nothing for a table, so the values of a Secret never reach the browser.
  const found = isSecret(kind)
    ? (
        await list<{ rows: { object: Found }[] }>(
          kind,
          namespace,
          { ...query, includeObject: "Object" },
          AS_TABLE,
        )
      ).rows[0]?.object
    : (await list<{ items: Found[] }>(kind, namespace, query)).items[0];
  if (!found) return null;
  const metadata = Object.entries(found.metadata).filter(([field]) => field !== "managedFields");
  const { data } = found;
  const hidden =
    isSecret(kind) && isRecord(data) && Object.keys(data).map((key) => [key, "(hidden)"] as const);
  // These fields come first.
  const head = { apiVersion: kind.apiVersion, kind: kind.kind, metadata: {} };
  return {
    ...head,
    ...found,
    metadata: Object.fromEntries(metadata),
    ...(hidden && { data: Object.fromEntries(hidden) }),
  };
}

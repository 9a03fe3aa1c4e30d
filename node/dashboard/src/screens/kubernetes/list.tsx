// Which Kubernetes objects of a kind exist?
import { Shapes } from "lucide-preact";
import { clientFileAction } from "../../changes/client-files";
import { number } from "../../lib/format";
import { type Kind, ROWS_MAX, type Row, type Table } from "../../model/kubernetes";
import { idOf, kubernetesLink, loadKinds, loadTable, titleOf } from "../../model/kubernetes";
import { NamespaceTag } from "../../model/links";
import { onTypes, useQuery } from "../../state/query";
import { namespace, param, setParams } from "../../state/route";
import { rights } from "../../state/session";
import { ActionButton } from "../../ui/actions";
import { Select } from "../../ui/controls";
import { Header } from "../../ui/layout";
import { List } from "../../ui/list";
import { Empty, Loaded, NoAccess } from "../../ui/states";
import { Notice } from "../../ui/status";
import type { Column } from "../../ui/table";
import { Name, Note } from "../../ui/text";

/** No event announces a change of a derived object or of a status. */
export const REFRESH = { ...onTypes("resource"), everyMs: 10_000 };

/** The kind of links that name none, such as the way back from an object. */
let recentKind = "deployments.apps";

/** The kinds that the caller may list in `place`, and the one with this id. */
export function useKind(place: string, id: string) {
  const key = JSON.stringify([place, rights.value?.Cluster, rights.value?.Namespaces]);
  const query = useQuery(key, () => loadKinds(place), REFRESH);
  const kind = query.data?.find((it) => idOf(it) === id);
  if (kind) recentKind = id;
  return { query, kind };
}

const textOf = (cell: unknown) =>
  typeof cell === "string" ? cell : cell == null ? "" : JSON.stringify(cell);

function columnsOf(kind: Kind, table?: Table): Column<Row>[] {
  const given = (table?.columnDefinitions ?? []).map((it, index) => ({ ...it, index }));
  const others = given.filter((it) => it.name !== "Name");
  const name: Column<Row> = {
    title: "Name",
    width: others.length > 3 ? 300 : undefined,
    cell: ({ object: { metadata } }) => (
      <>
        <Name text={metadata.name} href={kubernetesLink(kind, metadata)} />
        {!namespace.value && <NamespaceTag name={metadata.namespace} />}
      </>
    ),
  };
  const column = ({ name: title, priority, index }: (typeof given)[number], at: number): Column<Row> => ({
    title,
    width: title === "Age" ? 80 : undefined,
    wideOnly: !!priority,
    compact: title === "Age" ? "beside" : at < 2 ? "below" : undefined,
    cell: (row) => <Note text={textOf(row.cells[index]).replace("<none>", "")} />,
  });
  return [name, ...others.map(column)];
}

function Objects({ kind, kinds }: { kind: Kind; kinds: Kind[] }) {
  const place = namespace.value;
  const query = useQuery(`${idOf(kind)} ${place}`, () => loadTable(kind, place), REFRESH);
  const where = kind.namespaced && place ? ` in ${place}` : "";
  return (
    <>
      {query.data?.metadata.continue && (
        <Notice tone="idle">Only the first {number(ROWS_MAX)} objects are shown and searched.</Notice>
      )}
      <List
        label="Objects"
        query={{ ...query, data: query.data?.rows }}
        rowKey={({ object: { metadata } }) => `${metadata.namespace ?? ""}/${metadata.name}`}
        text={({ cells, object: { metadata } }) =>
          [metadata.name, metadata.namespace, ...cells.map(textOf)].join(" ")
        }
        open={(it) => kubernetesLink(kind, it.object.metadata)}
        tools={
          <Select
            label="Kind"
            value={idOf(kind)}
            choices={kinds.map((it) => [idOf(it), titleOf(it)])}
            onChange={(id) => setParams({ kind: id, q: "" })}
          />
        }
        empty={<Empty icon={Shapes} text={`There is no ${kind.kind}${where}.`} />}
        columns={columnsOf(kind, query.data)}
      />
    </>
  );
}

export function KubernetesScreen() {
  const { query, kind } = useKind(namespace.value, param("kind") || recentKind);
  const shown = kind ?? query.data?.[0];
  return (
    <>
      <Header title="Kubernetes" subtitle="Objects as kubectl shows them">
        <ActionButton action={clientFileAction("kubectl")} />
      </Header>
      <div class="stack">
        <Loaded query={query}>
          {(kinds) => (shown ? <Objects kind={shown} kinds={kinds} /> : <NoAccess />)}
        </Loaded>
      </div>
    </>
  );
}

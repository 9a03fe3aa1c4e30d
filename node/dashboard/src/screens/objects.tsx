// The list that volumes, networks, configs and secrets share.
import type { ComponentChildren } from "preact";
import { read } from "../api/client";
import { type Kind, type Named, removeObject } from "../changes/objects";
import { capital } from "../lib/format";
import { NamespaceTag, ServiceNames } from "../model/links";
import { usersOf } from "../state/cluster";
import { onTypes, useQuery } from "../state/query";
import { isSelected } from "../state/route";
import { type Action, ActionButton, Menu } from "../ui/actions";
import { List, where } from "../ui/list";
import type { Column } from "../ui/table";
import { Name, Time } from "../ui/text";

interface Props<T> {
  kind: Kind;
  columns: Column<T>[];
  empty: ComponentChildren;
  show?: (object: T) => void;
  /** The page of an object, for kinds that have one. */
  href?: (object: T) => string;
  actions?: (object: T) => Action[];
  create?: Action | false;
  edit?: (object: T) => Action | false;
}

export function Objects<T extends Named>(props: Props<T>) {
  const { kind, columns, empty, show, href, actions, create, edit } = props;
  const query = useQuery(kind, () => read<T[]>(`${kind}s`, { namespace: "*" }), onTypes(kind, "service"));
  const name = (it: T) =>
    show ? (
      <button class="row" onClick={() => show(it)}>
        <Name text={it.Spec.Name} />
      </button>
    ) : (
      <Name text={it.Spec.Name} href={href?.(it)} />
    );
  return (
    <List
      label={`${capital(kind)}s`}
      query={where(query, (it) => isSelected(it.Spec.Namespace))}
      rowKey={(it) => it.ID}
      empty={empty}
      tools={<ActionButton action={create} primary />}
      text={(it) => [it.Spec.Name, it.Spec.Namespace, ...usersOf(it.ID).map((user) => user.Name)].join(" ")}
      open={(it) => href?.(it) ?? (show && (() => show(it)))}
      columns={[
        {
          title: "Name",
          cell: (it) => (
            <>
              {name(it)}
              <NamespaceTag name={it.Spec.Namespace} />
            </>
          ),
        },
        { title: "Used by", compact: "below", cell: (it) => <ServiceNames services={usersOf(it.ID)} /> },
        ...columns,
        kind !== "volume" && { title: "Changed", width: 130, cell: (it) => <Time at={it.Meta.UpdatedAt} /> },
      ]}
      actions={{
        count: (actions ?? edit) ? 2 : 1,
        cell: (it) => (
          <>
            <ActionButton action={edit?.(it)} iconFor={it.Spec.Name} />
            <ActionButton action={removeObject(kind, it)} iconFor={it.Spec.Name} />
            {actions && <Menu quiet label={`Actions for ${it.Spec.Name}`} actions={actions(it)} />}
          </>
        ),
      }}
    />
  );
}

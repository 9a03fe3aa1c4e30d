// A live table of any length. In a narrow window, each row has two lines.
import type { ComponentChildren } from "preact";
import { useRef } from "preact/hooks";
import { count, matches } from "../lib/format";
import { isCompact, isPhone, isWide } from "../state/browser";
import { go, param } from "../state/route";
import { SHORT, useRowsInView, useSteadyRows } from "./rows";
import { NoMatch } from "./states";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** In pixels. Columns without a width share the rest. */
  width?: number;
  numeric?: boolean;
  wideOnly?: boolean;
  /** The cell's place in a two-line row, which begins with the first column. Other cells are left out there. */
  compact?: "beside" | "below";
}

export interface TableProps<T> {
  label: string;
  rows: T[];
  columns: (Column<T> | false)[];
  rowKey: (row: T) => string;
  empty: ComponentChildren;
  /** The text that the screen's filter searches. */
  text?: (row: T) => string;
  /** A link, or a function that shows the row's details. */
  open?: (row: T) => string | (() => void) | undefined;
  actions?: { count: number; cell: (row: T) => ComponentChildren };
  groups?: { of: (row: T) => string; heading: (first: T, all: T[]) => ComponentChildren };
}

interface Line<T> {
  key: string;
  row: T;
  /** Set for the heading of a group. */
  members?: T[];
}

function linesOf<T>({ rows, text, rowKey, groups }: TableProps<T>): Line<T>[] {
  const filter = param("q");
  const found = text && filter ? rows.filter((row) => matches(text(row), filter)) : rows;
  const line = (row: T) => ({ key: rowKey(row), row });
  if (!groups) return found.map(line);
  return [...Map.groupBy(found, groups.of)].flatMap(([name, members]) => [
    ...members.slice(0, 1).map((row) => ({ key: `group ${name}`, row, members })),
    ...members.map(line),
  ]);
}

function twoLines<T>([first, ...rest]: Column<T>[]): Column<T> {
  const cells = (row: T, place: string) =>
    rest.filter((it) => it.compact === place).map((it) => <span class="cell">{it.cell(row)}</span>);
  return {
    title: first?.title ?? "",
    cell: (row) => (
      <div class="two-lines">
        <div>
          <span class="cell grow">{first?.cell(row)}</span>
          {cells(row, "beside")}
        </div>
        <div>{cells(row, "below")}</div>
      </div>
    ),
  };
}

export function Table<T>(props: TableProps<T>) {
  const { actions, groups, open } = props;
  const body = useRef<HTMLTableSectionElement>(null);
  const { rows, waiting, point, release } = useSteadyRows(linesOf(props));
  const height = isCompact.value ? 60 : 40;
  const [first, end] = useRowsInView(body, height, rows.length);
  if (rows.length === 0) return <div class="card">{props.rows.length > 0 ? <NoMatch /> : props.empty}</div>;

  const offered = props.columns.filter((column) => column !== false);
  const columns = isCompact.value
    ? [twoLines(offered)]
    : offered.filter((it) => isWide.value || !it.wideOnly);
  const span = columns.length + (actions ? 1 : 0);
  const spacer = (lines: number) =>
    lines > 0 && <tr aria-hidden="true" class="spacer" style={{ height: `${lines * height}px` }} />;

  const onClick =
    (row: T) =>
    ({ target }: MouseEvent) => {
      if ((target instanceof Element && target.closest("a, button, .menu")) || getSelection()?.toString())
        return;
      const details = open?.(row);
      if (typeof details === "string") go(details);
      else details?.();
    };

  return (
    <div class={groups ? "card table grouped" : "card table"} onPointerLeave={release}>
      {waiting > 0 && <span class="waiting">{count(waiting, "new row")}</span>}
      <table
        class={rows.length <= SHORT ? "short" : undefined}
        aria-label={props.label}
        aria-rowcount={rows.length + 1}
      >
        <colgroup>
          {columns.map(({ width }) => (
            <col style={{ width: width ? `${width}px` : "auto" }} />
          ))}
          {actions && (
            <col
              style={{ width: `${actions.count * (isPhone.value ? 44 : 28) + (isPhone.value ? 0 : 16)}px` }}
            />
          )}
        </colgroup>
        <thead>
          <tr aria-rowindex={1}>
            {columns.map((column) => (
              <th scope="col" class={column.numeric ? "numeric" : undefined}>
                {column.title}
              </th>
            ))}
            {actions && (
              <th scope="col">
                <span class="unseen">Actions</span>
              </th>
            )}
          </tr>
        </thead>
        <tbody ref={body}>
          {spacer(first)}
          {rows.slice(first, end).map(({ key, row, members, isGone }, index) =>
            members ? (
              <tr key={key} class="group" aria-rowindex={first + index + 2} onPointerMove={point(key)}>
                <td colSpan={span}>
                  <div class="cell">{groups?.heading(row, members)}</div>
                </td>
              </tr>
            ) : (
              <tr
                key={key}
                class={isGone ? "gone" : open?.(row) ? "opens" : undefined}
                aria-rowindex={first + index + 2}
                data-row
                tabIndex={-1}
                onClick={onClick(row)}
                onPointerMove={point(key)}
              >
                {columns.map((column) => (
                  <td class={column.numeric ? "numeric" : undefined}>
                    <div class="cell">{column.cell(row)}</div>
                  </td>
                ))}
                {actions && (
                  <td class="row-actions">
                    <div class="cell">{!isGone && actions.cell(row)}</div>
                  </td>
                )}
              </tr>
            ),
          )}
          {spacer(rows.length - end)}
        </tbody>
      </table>
    </div>
  );
}

// A table that is loaded by a query, below its filter.
import type { ComponentChildren } from "preact";
import type { Query } from "../state/query";
import { Filter } from "./controls";
import { Loaded } from "./states";
import { Table, type TableProps } from "./table";

interface Props<T> extends Omit<TableProps<T>, "rows"> {
  query: Query<T[]>;
  /** Further controls beside the filter. */
  tools?: ComponentChildren;
}

export function List<T>({ query, tools, ...table }: Props<T>) {
  return (
    <div class="stack">
      <div class="toolbar">
        <Filter label={`Filter ${table.label.toLowerCase()}`} />
        {tools}
      </div>
      <Loaded query={query}>{(rows) => <Table {...table} rows={rows} />}</Loaded>
    </div>
  );
}

/** The query with only some of its rows. */
export const where = <T,>(query: Query<T[]>, keep: (row: T) => boolean): Query<T[]> => ({
  ...query,
  data: query.data?.filter(keep),
});

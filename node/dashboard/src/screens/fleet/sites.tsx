// All sites of a hub, as cells or as a list.
import { MapPin } from "lucide-preact";
import type { Site } from "../../api/types";
import { approve } from "../../changes/fleets";
import { SITE_STATES, byState, entrance, siteFilter } from "../../model/fleets";
import { param } from "../../state/route";
import { ActionButton } from "../../ui/actions";
import { Filter, Segments } from "../../ui/controls";
import { Section } from "../../ui/layout";
import { Empty, Loaded, NoMatch } from "../../ui/states";
import { Status } from "../../ui/status";
import { Table } from "../../ui/table";
import { Name, Note, Time, pairs } from "../../ui/text";
import { Squares, Tile, openSite } from "./cells";
import { useStatus } from "./data";
import { StateFilter, isChosen } from "./state-filter";

/** A state with more sites shows them as squares. */
const TILES_MAX = 36;

function SiteTable({ sites }: { sites: Site[] }) {
  return (
    <Table
      label="Sites"
      rows={sites}
      rowKey={(it) => it.Name}
      open={(it) => () => openSite(it)}
      empty={<NoMatch />}
      columns={[
        { title: "Site", cell: (it) => <Name text={it.Name} href={entrance(it.Name, it.Online)} /> },
        {
          title: "State",
          width: 148,
          compact: "beside",
          cell: (it) => <Status {...SITE_STATES[it.State]} />,
        },
        { title: "Last seen", width: 112, compact: "below", cell: (it) => <Time at={it.Seen} /> },
        { title: "Version", width: 88, wideOnly: true, cell: (it) => <Note text={it.Facts?.Version} /> },
        { title: "Labels", compact: "below", cell: (it) => <Note text={pairs(it.Labels).join(" ")} /> },
        { title: "Reason", cell: (it) => <Note text={it.Reason} /> },
      ]}
      actions={{ count: 1, cell: (it) => <ActionButton action={approve(it)} iconFor={it.Name} /> }}
    />
  );
}

function Found({ all }: { all: Site[] }) {
  const groups = byState(SITE_STATES, all.filter(siteFilter(param("q"))), (it) => it.State);
  const shown = groups.filter(isChosen);
  const tiles = shown.flatMap((it) => (it.members.length <= TILES_MAX ? it.members : []));
  return (
    <>
      <div class="toolbar">
        <Filter label="Filter by name or label=value" />
        <Segments
          label="View"
          name="view"
          choices={[
            ["", "Cells"],
            ["list", "List"],
          ]}
        />
      </div>
      <StateFilter groups={groups} />
      {param("view") || shown.length === 0 ? (
        <SiteTable sites={shown.flatMap((it) => it.members)} />
      ) : (
        <>
          <ul class="site-tiles">
            {tiles.map((it) => (
              <Tile key={it.Name} site={it} />
            ))}
          </ul>
          {shown.map((it) => it.members.length > TILES_MAX && <Squares key={it.id} {...it} />)}
        </>
      )}
    </>
  );
}

export function Sites() {
  const query = useStatus<Site[]>("sites", "*", (all) => all.length);
  return (
    <Section title="Sites">
      <Loaded query={query}>
        {(all) =>
          all.length > 0 ? (
            <Found all={all} />
          ) : (
            <div class="card">
              <Empty icon={MapPin} text="No site has joined yet." command="swarm site token" />
            </div>
          )
        }
      </Loaded>
    </Section>
  );
}

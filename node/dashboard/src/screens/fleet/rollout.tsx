// One fleet: the waves of its rollout, its failures, its sites and its releases.
import { MapPin } from "lucide-preact";
import type { Api } from "../../api/client";
import type { Fleet } from "../../api/types";
import { pauseOrResume, rollBack } from "../../changes/fleets";
import { duration, imageName, number } from "../../lib/format";
import { actorName } from "../../model/events";
import { PHASES, ROLLOUT_STATES, byState, entrance, releaseName } from "../../model/fleets";
import { route } from "../../state/route";
import { ActionButton } from "../../ui/actions";
import { Filter } from "../../ui/controls";
import { Facts, Header, Section, Tabs } from "../../ui/layout";
import { Empty, Loaded, NoMatch } from "../../ui/states";
import { Status } from "../../ui/status";
import { Table } from "../../ui/table";
import { Name, None, Note, Time } from "../../ui/text";
import { useStatus } from "./data";
import { StateFilter, isChosen } from "./state-filter";
import { Failures, StopReason, Waves } from "./waves";

type Member = Api["SiteRollout"];

function remarks(it: Member): string {
  const all = [
    it.Removing && "removal",
    !it.Online && it.State === "done" && "offline",
    it.Online && it.Running && !it.Healthy && "unhealthy",
    it.Drifted && "drifted",
    ...Object.entries(it.Shares).map(([service, replicas]) => `${replicas} × ${service}`),
    it.Message,
  ];
  return all.filter(Boolean).join(" · ");
}

function Members({ sites }: { sites: Member[] }) {
  const groups = byState(ROLLOUT_STATES, sites, (it) => it.State);
  function open({ Site, Online }: Member) {
    const href = entrance(Site, Online);
    return href ? () => location.assign(href) : undefined;
  }
  return (
    <>
      <div class="toolbar">
        <Filter label="Filter sites" />
        <StateFilter groups={groups} />
      </div>
      <Table
        label="Sites"
        rows={groups.filter(isChosen).flatMap((it) => it.members)}
        rowKey={(it) => it.Site}
        text={(it) => `${it.Site} ${remarks(it)}`}
        open={open}
        empty={sites.length > 0 ? <NoMatch /> : <Empty icon={MapPin} text="The fleet selects no site." />}
        columns={[
          {
            title: "Site",
            width: 200,
            cell: (it) => <Name text={it.Site} href={entrance(it.Site, it.Online)} />,
          },
          {
            title: "State",
            width: 148,
            compact: "beside",
            cell: (it) => <Status {...ROLLOUT_STATES[it.State]} />,
          },
          { title: "Wave", width: 64, cell: (it) => (it.Wave == null ? <None /> : it.Wave + 1) },
          { title: "Release", width: 80, cell: (it) => it.Running ?? <None /> },
          { title: "Last seen", width: 112, compact: "below", cell: (it) => <Time at={it.Seen} /> },
          { title: "Remarks", compact: "below", cell: (it) => <Note text={remarks(it)} /> },
        ]}
      />
    </>
  );
}

function Releases({ fleet }: { fleet: Fleet }) {
  return (
    <Table
      label="Releases"
      rows={fleet.Releases}
      rowKey={(it) => String(it.Number)}
      empty={null}
      columns={[
        { title: "Release", width: 88, cell: (it) => it.Number },
        { title: "Created", width: 112, compact: "beside", cell: (it) => <Time at={it.Created} /> },
        { title: "By", width: 160, compact: "below", cell: (it) => <Note text={actorName(it.Author)} /> },
        {
          title: "Note",
          compact: "below",
          cell: (it) => <Note text={it.Kind === "removal" ? it.Kind : it.Note} />,
        },
        { title: "Images", cell: (it) => <Note text={it.Images.map(imageName).join(", ")} /> },
      ]}
      actions={{
        count: 1,
        cell: (it) => (
          <ActionButton
            action={it.Number < fleet.Status.Release && it.Kind !== "removal" && rollBack(fleet, it.Number)}
            iconFor={`to release ${it.Number}`}
          />
        ),
      }}
    />
  );
}

function Details({ fleet }: { fleet: Fleet }) {
  const { Status: status, Spec: spec } = fleet;
  return (
    <>
      <StopReason status={status} />
      <Facts
        facts={{
          Selector: <Name mono text={spec.Sites || "all"} />,
          "Healthy sites": `${number(status.Sites.filter((it) => it.Healthy).length)} of ${number(status.Sites.length)}`,
          "Last complete release": status.Completed ?? "None",
          Soak: spec.Rules?.SoakMs ? duration(spec.Rules.SoakMs) : "None",
          Window: spec.Rules?.Window ?? "Any time",
        }}
      />
      <Waves status={status} />
      {fleet.Failures.length > 0 && (
        <Section title="Failures">
          <Failures failures={fleet.Failures} />
        </Section>
      )}
      <Tabs
        base={["fleet", fleet.Namespace, fleet.Name]}
        current={route.value.path[3]}
        tabs={[
          { id: "sites", view: <Members sites={status.Sites} /> },
          { id: "releases", view: <Releases fleet={fleet} /> },
        ]}
      />
    </>
  );
}

export function RolloutScreen() {
  const [, namespace = "", name = ""] = route.value.path;
  const query = useStatus<Fleet>(
    `fleets/${encodeURIComponent(name)}`,
    namespace,
    (it) => it.Status.Sites.length,
  );
  const fleet = query.data;
  return (
    <>
      <Header
        title={name}
        badge={fleet && <Status badge {...PHASES[fleet.Status.Phase]} />}
        subtitle={fleet && `${releaseName(fleet)} · namespace ${namespace}`}
      >
        <ActionButton action={fleet && pauseOrResume(fleet)} />
        <ActionButton action={fleet && rollBack(fleet)} />
      </Header>
      <Loaded query={query}>{(data) => <Details fleet={data} />}</Loaded>
    </>
  );
}

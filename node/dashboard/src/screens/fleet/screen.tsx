// The fleets of a hub with their rollouts, and its sites.
import { MapPinned, Rocket } from "lucide-preact";
import { useState } from "preact/hooks";
import type { Fleet } from "../../api/types";
import { pauseOrResume, rollBack } from "../../changes/fleets";
import { swarmIn } from "../../lib/command";
import { count, number, sum } from "../../lib/format";
import { PHASES, byState, releaseName } from "../../model/fleets";
import { NamespaceTag, fleetLink } from "../../model/links";
import { isSelected, namespace } from "../../state/route";
import { can, isHub, rights } from "../../state/session";
import { ActionButton } from "../../ui/actions";
import { Header, Section } from "../../ui/layout";
import { where } from "../../ui/list";
import { Empty, Loaded, NoAccess } from "../../ui/states";
import { Status } from "../../ui/status";
import { Name } from "../../ui/text";
import { useStatus } from "./data";
import { Sites } from "./sites";
import { StopReason, Tally, Waves, total } from "./waves";

const SHOWN = 5;

function Row({ fleet }: { fleet: Fleet }) {
  const status = fleet.Status;
  const isComplete = status.Phase === "complete";
  return (
    <div class="padded stack fleet" role="group" aria-label={fleet.Name} data-row tabIndex={-1}>
      <div class="section-head">
        <div class="title">
          <h3 class="row">
            <a class="name" href={fleetLink(fleet.Namespace, fleet.Name)} data-key="Enter">
              <Name text={fleet.Name} />
            </a>
          </h3>
          <NamespaceTag name={fleet.Namespace} />
          <Status {...PHASES[status.Phase]} />
          <span class="label muted">
            {releaseName(fleet)} · {count(total(status.Counts), "site")}
          </span>
          {Object.entries(fleet.Unwell).map(([word, sites]) => (
            <Status tone="warning" word={`${number(sites)} now ${word}`} />
          ))}
        </div>
        {isComplete ? (
          <Tally counts={status.Counts} />
        ) : (
          <div class="buttons">
            <ActionButton action={pauseOrResume(fleet)} />
            <ActionButton action={rollBack(fleet)} />
          </div>
        )}
      </div>
      <StopReason status={status} />
      {!isComplete && <Waves status={status} />}
    </div>
  );
}

function Fleets() {
  const [shown, setShown] = useState(SHOWN);
  const rows = (all: Fleet[]) => Math.min(10_000, sum(all.map((it) => total(it.Status.Counts))));
  const query = where(useStatus("fleets", "*", rows), (it) => isSelected(it.Namespace));
  const deploy = ["fleet", "deploy", "pos", "-f", "compose.yaml", "--sites", "kind==store"];
  return (
    <Section title="Rollouts">
      <Loaded query={query}>
        {(all) => (
          <div class="card divided">
            {all.length === 0 && (
              <Empty
                icon={Rocket}
                text="There are no fleets yet."
                command={swarmIn(namespace.value, ...deploy)}
              />
            )}
            {byState(PHASES, all, (it) => it.Status.Phase)
              .flatMap((it) => it.members)
              .slice(0, shown)
              .map((it) => (
                <Row key={`${it.Namespace}/${it.Name}`} fleet={it} />
              ))}
            {all.length > shown && (
              <button class="link show-more" onClick={() => setShown(shown + 50)}>
                {count(all.length - shown, "more fleet")}
              </button>
            )}
          </div>
        )}
      </Loaded>
    </Section>
  );
}

export function FleetScreen() {
  return (
    <>
      <Header title="Fleet" />
      {isHub.value ? (
        <>
          {can("list fleets", "*") && <Fleets />}
          {can("list sites") && <Sites />}
        </>
      ) : rights.value?.Hub ? (
        <NoAccess />
      ) : (
        <div class="card">
          <Empty icon={MapPinned} text="Only the managers of a hub show sites and fleets." />
        </div>
      )}
    </>
  );
}

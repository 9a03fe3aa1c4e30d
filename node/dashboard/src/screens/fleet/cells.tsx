// A site as a tile with its name, or as one square among thousands. A click enters it, or shows its last status.
import type { Site } from "../../api/types";
import { showDetails } from "../../changes/dialog";
import { approve } from "../../changes/fleets";
import { swarm } from "../../lib/command";
import { clip, count, number, relativeTime } from "../../lib/format";
import { nodeTime } from "../../lib/timing";
import { SITE_STATES, entrance } from "../../model/fleets";
import { ActionButton } from "../../ui/actions";
import { Facts } from "../../ui/layout";
import { type State, Status } from "../../ui/status";
import { Command, Name, Note, Tags, Time, pairs } from "../../ui/text";

function showSite({ Name, State, Seen, Joined, Labels, Reason, Address, ByFiles, Facts: facts }: Site) {
  showDetails(
    `Site ${Name}`,
    <>
      <Facts
        rows
        facts={{
          State: <Status {...SITE_STATES[State]} />,
          Reason: clip(Reason),
          "Last seen": Seen ? <Time at={Seen} /> : "Never",
          Joined: <Time at={Joined} />,
          Link: ByFiles ? "None: it gets bundles" : Address,
          Labels: <Tags items={pairs(Labels)} />,
          Version: facts?.Version,
          Nodes: facts && `${facts.NodesReady ?? 0} of ${facts.Nodes ?? 0} ready`,
          Tasks: facts && `${facts.TasksRunning ?? 0} of ${facts.Tasks ?? 0} running`,
        }}
      />
      <Command text={swarm("site", State === "cloned" ? "approve" : "inspect", Name)} />
    </>,
  );
}

export function openSite(site: Site) {
  const href = entrance(site.Name, site.Online);
  if (href) location.assign(href);
  else showSite(site);
}

export function Tile({ site }: { site: Site }) {
  const [state, href] = [SITE_STATES[site.State], entrance(site.Name, site.Online)];
  const approval = approve(site);
  const alerts = site.Online && site.Facts?.Alerts;
  return (
    <li
      class={`card site-tile ${state.tone}`}
      data-tip={clip(site.Reason) || undefined}
      data-row
      tabIndex={-1}
    >
      {href ? (
        <a href={href} data-key="Enter">
          <Name text={site.Name} />
        </a>
      ) : (
        <button data-key="Enter" onClick={() => showSite(site)}>
          <Name text={site.Name} />
        </button>
      )}
      <div class="tally">
        <Status {...state} />
        {site.Seen && (site.Online ? <span class="muted">online</span> : <Time at={site.Seen} />)}
      </div>
      {approval ? (
        <ActionButton action={approval} iconFor={site.Name} labelled />
      ) : (
        <Note text={site.Reason || (alerts ? count(alerts, "alert") : pairs(site.Labels).join(" "))} />
      )}
    </li>
  );
}

/** The squares are all alike, and get their text only under the pointer. The list has the same sites for the keyboard. */
export function Squares({ state, members }: { state: State; members: Site[] }) {
  const onSquare =
    (act: (site: Site, square: HTMLElement) => void) =>
    ({ target }: Event) => {
      if (!(target instanceof HTMLElement)) return;
      const site = members[Number(target.dataset.index)];
      if (site) act(site, target);
    };
  function describe({ Name, Online, Seen, Reason, Labels }: Site, square: HTMLElement) {
    const age = Online ? "online" : Seen && `seen ${relativeTime(Seen, nodeTime())}`;
    square.dataset.tip = clip([Name, age, Reason, pairs(Labels).join(" ")].filter(Boolean).join(" · "));
  }
  const word = `${number(members.length)} ${state.word.toLowerCase()}`;
  const ages = members.flatMap((it) => (!it.Online && it.Seen ? [it.Seen] : [])).sort();
  return (
    <div class="card padded stack tight">
      <div class="section-head">
        <Status {...state} word={word} />
        {ages.length > 0 && (
          <span class="label muted">
            Last seen between <Time at={ages[0]} /> and <Time at={ages.at(-1)} />
          </span>
        )}
      </div>
      <div
        class="squares"
        role="img"
        aria-label={`Sites: ${word}`}
        onPointerOver={onSquare(describe)}
        onClick={onSquare(openSite)}
      >
        {members.map((_, index) => (
          <i class={`square ${state.tone}`} data-index={index} />
        ))}
      </div>
    </div>
  );
}

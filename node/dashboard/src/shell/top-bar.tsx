// The breadcrumb, the search, and the state of the connection.
import { ChevronRight, Radio, Search, Unplug } from "lucide-preact";
import { useEffect } from "preact/hooks";
import { site } from "../api/site";
import { clip } from "../lib/format";
import { events, failure, nameOfNode, urgentProblems, snapshot, thisNode } from "../state/cluster";
import { connection, currentAt } from "../state/connection";
import { refresh } from "../state/live";
import { link, namespace } from "../state/route";
import { rights } from "../state/session";
import { type State, Status, ToneIcon } from "../ui/status";
import { Name, Time } from "../ui/text";
import { MODIFIER } from "./help";
import { showPalette } from "./palette";
import { currentScreen } from "./screens";

const STATES: Record<typeof connection.value, State> = {
  live: { tone: "good", word: "Live", icon: Radio },
  "no-quorum": { tone: "warning", word: "No quorum" },
  lost: { tone: "bad", word: "Disconnected", icon: Unplug },
};

function StaleBar() {
  const state = STATES[connection.value];
  const isLost = connection.value === "lost";
  const at = currentAt.value ?? events.value?.[0]?.Time;
  return (
    <div class={`stale-bar ${state.tone}`}>
      <ToneIcon {...state} />
      <p class="grow">
        <strong>{isLost ? clip(failure.value ?? "", 200) : "This node reaches no quorum."}</strong>{" "}
        {at && (
          <>
            Last updated <Time at={at} />.{" "}
          </>
        )}
        Changes are disabled until {isLost ? "the connection is back" : "most managers answer"}.
      </p>
      {isLost && (
        <button class="button" onClick={() => refresh()}>
          Retry
        </button>
      )}
    </div>
  );
}

export function TopBar() {
  const { screen, object } = currentScreen();
  const name = clip(nameOfNode(object) ?? object ?? screen?.title ?? "Not found", 200);
  const title = `${urgentProblems.value.length > 0 ? `(${urgentProblems.value.length}) ` : ""}${site && `${site} · `}${name} · Swarm`;
  useEffect(() => {
    document.title = title;
  }, [title]);
  return (
    <header class="top">
      <div class="top-bar">
        <nav class="row grow" aria-label="Breadcrumb">
          {namespace.value && (
            <>
              <span class="tag">{clip(namespace.value, 16)}</span>
              <ChevronRight />
            </>
          )}
          {screen && <screen.icon />}
          {screen && object && (
            <>
              <a class="muted" href={link([screen.id])}>
                {screen.title}
              </a>
              <ChevronRight />
            </>
          )}
          <Name text={name} />
        </nav>
        {rights.value?.Worker && (
          <span
            class="tag"
            tabIndex={0}
            data-tip="This node is a worker. For changes, open the dashboard of a manager."
          >
            Read-only
          </span>
        )}
        <button class="button search" aria-label="Search" onClick={showPalette}>
          <Search />
          <span>Search</span>
          <kbd aria-hidden="true" data-keys={`${MODIFIER} K`} />
        </button>
        <span
          class="row"
          role="status"
          data-tip={thisNode.value && `Served by ${thisNode.value.Description.Hostname}`}
        >
          {(snapshot.value ?? failure.value) && <Status {...STATES[connection.value]} />}
        </span>
      </div>
      {connection.value !== "live" && snapshot.value && <StaleBar />}
    </header>
  );
}

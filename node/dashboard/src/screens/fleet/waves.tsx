// The waves of a rollout, and the reasons of its failures.
import type { Fleet } from "../../api/types";
import { capital, clip, count, number, sum } from "../../lib/format";
import { PHASES, ROLLOUT_STATES } from "../../model/fleets";
import { Notice, Status } from "../../ui/status";
import { Name } from "../../ui/text";

type Counts = Fleet["Status"]["Counts"];

export const total = (counts: Counts) => sum(Object.values(counts));

const parts = (counts: Counts) =>
  Object.entries(ROLLOUT_STATES).flatMap(([id, state]) =>
    counts[id] ? [{ ...state, sites: counts[id] }] : [],
  );

export function Tally({ counts }: { counts: Counts }) {
  return (
    <div class="tally">
      {parts(counts).map((it) => (
        <Status {...it} word={`${number(it.sites)} ${it.word.toLowerCase()}`} />
      ))}
    </div>
  );
}

export function Waves({ status }: { status: Fleet["Status"] }) {
  const current = status.Phase === "complete" ? Infinity : status.Wave;
  return (
    <ol class="waves" aria-label="Waves">
      {status.Waves.map(({ Wave, Counts }, index) => (
        <li aria-current={index === current ? "step" : undefined}>
          <div class="row">
            <strong>Wave {index + 1}</strong>
            <span class="row muted grow">
              <Name text={/^\d+$/.test(Wave) ? count(Number(Wave), "site") : Wave} />
            </span>
            <span class="label">{index < current ? "Passed" : index === current && "Current"}</span>
          </div>
          <div class="portions">
            {parts(Counts).map((it) => (
              <i class={it.tone} style={{ flexGrow: it.sites }} />
            ))}
          </div>
          {total(Counts) > 0 ? (
            <Tally counts={Counts} />
          ) : (
            <span class="muted">{index > current ? "Not open yet" : "No sites"}</span>
          )}
        </li>
      ))}
    </ol>
  );
}

/** The text quotes a site, so nothing in it is shown as a command. */
export function StopReason({ status: { Phase, Reason } }: { status: Fleet["Status"] }) {
  return Reason ? <Notice tone={PHASES[Phase].tone}>{clip(capital(Reason))}</Notice> : null;
}

export function Failures({ failures }: { failures: Fleet["Failures"] }) {
  return (
    <ul class="card divided">
      {failures.map(({ Message, Count, Sites }) => (
        <li class="padded stack tight">
          <p>
            <strong>{count(Count, "site")}</strong>{" "}
            <span class="muted">
              {Sites.join(", ")}
              {Count > Sites.length && ` and ${number(Count - Sites.length)} more`}
            </span>
          </p>
          <pre class="last-line bad">{clip(Message) || "No reason was reported."}</pre>
        </li>
      ))}
    </ul>
  );
}

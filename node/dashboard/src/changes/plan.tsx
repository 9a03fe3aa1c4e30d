// Shows what a change will do: the fields that differ, and the steps that the cluster will take.
import { ArrowRight, Clock, Minus, Plus, RefreshCw } from "lucide-preact";
import type { Api } from "../api/client";
import { capital, clip, count, duration } from "../lib/format";
import { Notice, type State, Status } from "../ui/status";
import { Message, Name } from "../ui/text";
import type { Difference } from "./change";

const STEPS_SHOWN = 50;
const STEPS: Record<Api["StepKind"], State> = {
  start: { tone: "good", word: "Start", icon: Plus },
  stop: { tone: "bad", word: "Stop", icon: Minus },
  preempt: { tone: "bad", word: "Preempt", icon: Minus },
  replace: { tone: "busy", word: "Replace", icon: RefreshCw },
  move: { tone: "busy", word: "Move", icon: ArrowRight },
  wait: { tone: "warning", word: "Wait", icon: Clock },
};

const show = (value: unknown) =>
  clip(typeof value === "string" ? value.replace(/(@sha256:\w{12})\w+/, "$1…") : JSON.stringify(value));

export function Differences({ differences }: { differences: Difference[] }) {
  return (
    <ul class="differences mono">
      {differences.slice(0, 200).map(({ Field, From, To }) => (
        <li>
          <div class="muted">{clip(Field.replace(/^TaskTemplate\.(Runtime\.\w+\.(Program\.)?)?/, ""))}</div>
          {From != null && <del class="bad">{show(From)}</del>}
          {To != null && <ins class="good">{show(To)}</ins>}
        </li>
      ))}
    </ul>
  );
}

export function Warnings({ warnings = [] }: { warnings?: string[] }) {
  return (
    <>
      {warnings.map((text) => (
        <Notice tone="warning">
          <Message text={text} />
        </Notice>
      ))}
    </>
  );
}

export function Steps({ forecast }: { forecast: Api["Forecast"] }) {
  const total = forecast.Steps.length + forecast.LeftOut;
  const failing = forecast.Services.filter((it) => it.Reason && (it.Named || it.TurnsBack));
  return (
    <>
      <ul class="steps card divided">
        {forecast.Steps.slice(0, STEPS_SHOWN).map(({ Kind, Name: name, From, To, Reason }) => (
          <li>
            <Status {...STEPS[Kind]} />
            <Name text={name} />
            <span class="row muted">
              {From && <Name text={From.Hostname} />}
              {From && To && From.ID !== To.ID && <ArrowRight role="img" aria-label="to" />}
              {To && From?.ID !== To.ID && <Name text={To.Hostname} />}
            </span>
            {Kind === "wait" && <p class="muted">{clip(capital(Reason))}</p>}
          </li>
        ))}
        <li class="total muted">
          {total === 0 ? "No task starts or stops." : count(total, "step")}
          {total > 0 && forecast.LastsMs >= 1000 && ` in about ${duration(forecast.LastsMs)}`}
          {total > STEPS_SHOWN && `; the first ${STEPS_SHOWN} are shown`}
          {!forecast.Finished && " (the plan is incomplete)"}
        </li>
      </ul>
      <Warnings warnings={failing.map((it) => `${it.Name}: ${it.Reason}`)} />
    </>
  );
}

// Shows what a change will do: the fields that differ, and the steps that the cluster will take.
import { ArrowRight, Clock, Minus, Plus, RefreshCw } from "lucide-preact";
import { useState } from "preact/hooks";
import type { Api } from "../api/client";
import { capital, clip, count, duration, taskName } from "../lib/format";
import { updateState } from "../model/states";
import { nameOfNode, servicesById } from "../state/cluster";
import { Notice, type State, Status } from "../ui/status";
import { Message, Name } from "../ui/text";
import type { Difference } from "./change";

const STEPS_SHOWN = 8;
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
          <div class="muted">
            {clip(Field.replace(/^Mode\.\w+\.|^TaskTemplate\.(Runtime\.\w+\.(Program\.)?)?/, ""))}
          </div>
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

/** A forecast also has the remaining steps of other services' updates, which happen with or without the change. */
function ownSteps({ Steps, Services }: Api["Forecast"]) {
  const named = new Set(Services.filter((it) => it.Named).map((it) => it.ID));
  return Steps.filter(({ Kind, ServiceID }) => {
    const service = servicesById.value.get(ServiceID);
    return Kind !== "replace" || named.has(ServiceID) || !service || !updateState(service);
  });
}

export function Steps({ forecast }: { forecast: Api["Forecast"] }) {
  const [shown, setShown] = useState(STEPS_SHOWN);
  // A step that costs availability must not be hidden behind "Show more".
  const isCostly = ({ Kind }: Api["Step"]) => Number(Kind === "wait" || Kind === "preempt");
  const steps = ownSteps(forecast).sort((a, b) => isCostly(b) - isCostly(a));
  const total = steps.length + forecast.LeftOut;
  const others = forecast.Steps.length - steps.length;
  const lasts = others > 0 ? Math.max(0, ...steps.map((it) => it.AfterMs)) : forecast.LastsMs;
  const failing = forecast.Services.filter((it) => it.Reason && (it.Named || it.TurnsBack));
  return (
    <>
      <ul class="steps card divided">
        {steps.slice(0, shown).map(({ Kind, Name: name, From, To, Reason }) => (
          <li>
            <Status {...STEPS[Kind]} />
            <Name text={taskName(name, (From ?? To)?.Hostname)} />
            <span class="row muted">
              {From && <Name text={nameOfNode(From.ID) ?? From.Hostname} />}
              {From && To && From.ID !== To.ID && <ArrowRight role="img" aria-label="to" />}
              {To && From?.ID !== To.ID && <Name text={nameOfNode(To.ID) ?? To.Hostname} />}
            </span>
            {Kind === "wait" && <p class="muted">{clip(capital(Reason))}</p>}
          </li>
        ))}
        <li class="total muted">
          {total === 0 ? "No task starts or stops" : count(total, "step")}
          {total > 0 && lasts >= 1000 && ` in about ${duration(lasts)}`}
          {others > 0 && " · running updates go on"}
          {!forecast.Finished && " (the plan is incomplete)"}
          {steps.length > shown && (
            <button type="button" class="link" onClick={() => setShown(shown + 100)}>
              Show more
            </button>
          )}
        </li>
      </ul>
      <Warnings warnings={failing.map((it) => `${it.Name}: ${it.Reason}`)} />
    </>
  );
}

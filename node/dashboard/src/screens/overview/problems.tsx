// Current problems, each with its cause, its consequences and the next step.
import { BellOff, CornerDownRight } from "lucide-preact";
import { useState } from "preact/hooks";
import type { Alert } from "../../api/types";
import { silence } from "../../changes/alerts";
import { suggested } from "../../lib/command";
import { capital, clip, count, exactTime } from "../../lib/format";
import { plainText } from "../../logs/ansi";
import { LogsLink, NamespaceTag, objectLink, problemLink } from "../../model/links";
import { toneOf } from "../../model/states";
import { isPhone } from "../../state/browser";
import { consequences, servicesById, targetId } from "../../state/cluster";
import { ActionButton } from "../../ui/actions";
import { useSteadyRows } from "../../ui/rows";
import { ToneIcon } from "../../ui/status";
import { Command, Message, Time } from "../../ui/text";

const SHOWN = 5;

function Diagnosis({ alert, brief }: { alert: Alert; brief: boolean }) {
  const { Cause, LastLine, NextStep } = alert.Problem;
  const command = suggested(alert.Problem.Command);
  const caused = consequences.value.get(alert.ID) ?? [];
  return (
    <div class="diagnosis">
      <div class="stack tight">
        {Cause && (
          <p class="muted">
            <Message text={Cause.replace(/^[a-z]+ /, capital)} />
          </p>
        )}
        {LastLine && <pre class="last-line bad">{plainText(clip(LastLine))}</pre>}
        {caused.slice(0, SHOWN).map(({ Problem }) => (
          <p class="consequence">
            <CornerDownRight />
            <span>
              <a href={objectLink(targetId(Problem.Target))}>{clip(Problem.Summary)}</a>
              <br />
              <span class="muted">{clip(capital(Problem.Cause))}</span>
            </span>
          </p>
        ))}
        {caused.length > SHOWN && <p class="muted">and {caused.length - SHOWN} more</p>}
      </div>
      <div class="stack tight next-step">
        <p>
          <span class="label">Next step</span> <Message text={NextStep} />
        </p>
        {command && !brief && <Command text={command} />}
      </div>
    </div>
  );
}

function Problem({ alert, linked, isGone }: { alert: Alert; linked?: boolean; isGone?: boolean }) {
  const { Target, Summary, Name, Namespace, LastLine } = alert.Problem;
  const service = servicesById.value.get(targetId(Target));
  const href = linked ? problemLink(alert.Problem) : undefined;
  if (href && alert.SilencedUntil) {
    return (
      <div class="problem silenced muted" data-row tabIndex={-1}>
        <BellOff />
        <div class="title">
          <h2>
            <a href={href} data-key="Enter">
              {clip(Summary)}
            </a>
          </h2>
          <span class="label muted">
            Silence ends <Time at={alert.SilencedUntil} />
          </span>
        </div>
      </div>
    );
  }
  return (
    <div class="problem" data-row tabIndex={-1}>
      <ToneIcon tone={isGone ? "good" : toneOf(alert)} />
      <div class="title">
        <h2>
          {href ? (
            <a href={href} data-key="Enter">
              {clip(Summary)}
            </a>
          ) : (
            clip(Summary)
          )}
        </h2>
        <NamespaceTag name={Namespace} />
        {isGone ? <span class="tag">Over</span> : alert.Since && <Time at={alert.Since} />}
        {alert.SilencedUntil && (
          <span class="tag" data-tip={`Until ${exactTime(alert.SilencedUntil)}`}>
            Silenced
          </span>
        )}
      </div>
      <div class="buttons">
        {Target !== "Cluster" && !alert.SilencedUntil && (
          <ActionButton action={silence(Target)} iconFor={Name} labelled />
        )}
        {!href && service && LastLine && isPhone.value && <LogsLink service={service} labelled />}
        {href &&
          (service && LastLine ? (
            <LogsLink service={service} labelled />
          ) : (
            <a class="button" href={href}>
              Details
            </a>
          ))}
      </div>
      <Diagnosis alert={alert} brief={!!href && isPhone.value} />
    </div>
  );
}

export function Problems({ alerts = [], linked }: { alerts?: Alert[]; linked?: boolean }) {
  const [shown, setShown] = useState(SHOWN);
  const { rows, waiting, point, release } = useSteadyRows(
    alerts.map((alert) => ({
      key: servicesById.value.get(targetId(alert.Problem.Target))?.ID ?? alert.ID,
      alert,
    })),
  );
  if (rows.length === 0) return null;
  const more = Math.max(rows.length - shown, 0) + waiting;
  return (
    <section class="card divided" aria-label="Problems" onPointerLeave={release}>
      {rows.slice(0, shown).map(({ key, alert, isGone }) => (
        <div key={key} onPointerMove={point(key)}>
          <Problem alert={alert} linked={linked} isGone={isGone} />
        </div>
      ))}
      {more > 0 && (
        <button class="link show-more" onPointerEnter={release} onClick={() => setShown(shown + 50)}>
          {count(more, "more problem")}
        </button>
      )}
    </section>
  );
}

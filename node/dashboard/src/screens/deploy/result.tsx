// The mistakes of a file, or what it will change.
import { Equal, Minus, Pencil, Plus } from "lucide-preact";
import type { Api } from "../../api/client";
import type { Deployment } from "../../api/types";
import { Differences, Steps, Warnings } from "../../changes/plan";
import { capital } from "../../lib/format";
import { Notice, type State, Status } from "../../ui/status";
import { Message, Name } from "../../ui/text";
import { selectLine } from "./editor";

const CHANGES: Record<Api["ObjectChange"], State> = {
  created: { tone: "good", word: "Create", icon: Plus },
  updated: { tone: "busy", word: "Update", icon: Pencil },
  removed: { tone: "bad", word: "Remove", icon: Minus },
  ending: { tone: "warning", word: "Ending", icon: Minus },
  unchanged: { tone: "idle", word: "Keep", icon: Equal },
};

export function Mistakes({ errors }: { errors: Deployment["Errors"] }) {
  return (
    <>
      {errors.slice(0, 50).map(({ Line, Message: text }) => (
        <Notice
          tone="bad"
          action={
            Line && (
              <button class="button" onClick={() => selectLine(Line)}>
                Line {Line}
              </button>
            )
          }
        >
          <Message text={text} />
        </Notice>
      ))}
    </>
  );
}

export function Effects({ result }: { result: Api["ApplyAnswer"] }) {
  return (
    <>
      <ul class="steps card divided" aria-label="Objects">
        {result.Objects.map((it) => (
          <li>
            <Status {...CHANGES[it.Change]} />
            <Name text={it.Name} />
            <span class="muted">{capital(it.Kind)}</span>
            <Differences differences={it.Differences} />
          </li>
        ))}
      </ul>
      {result.Plan && (
        <>
          <h3 class="label">Tasks</h3>
          <Steps forecast={result.Plan} />
        </>
      )}
      <Warnings warnings={[...new Set([...result.Warnings, ...(result.Plan?.Warnings ?? [])])]} />
    </>
  );
}

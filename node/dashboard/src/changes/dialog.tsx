// Every change passes through this dialog. It applies only the plan that it shows.
import type { LucideIcon } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { messageOf } from "../api/client";
import { isRecord } from "../lib/patch";
import { changesBlocked } from "../state/connection";
import { refresh } from "../state/live";
import { invalidate, useQuery, useSettled } from "../state/query";
import type { Action } from "../ui/actions";
import { Dialog, closeDialog, openDialog, showToast } from "../ui/dialog";
import { Failure, Skeleton } from "../ui/states";
import { Notice } from "../ui/status";
import { Command, Message } from "../ui/text";
import { type Change, Conflict, type Field, type Plan } from "./change";
import { Input, isFilled } from "./field";
import { Differences, Steps, Warnings } from "./plan";

/** An action that opens the dialog of a change. */
export function offer<Key extends string>(label: string, icon: LucideIcon, change: Change<Key>): Action {
  return { label, icon, danger: change.danger, run: () => openDialog(<ChangeDialog change={change} />) };
}

/** Like `offer`, for a change whose form needs current data. */
export function offerLoaded<Key extends string>(
  label: string,
  icon: LucideIcon,
  load: () => Promise<Change<Key>>,
): Action {
  return { label, icon, run: () => openDialog(<LoadingDialog title={label} load={load} />) };
}

function LoadingDialog<Key extends string>({
  title,
  load,
}: {
  title: string;
  load: () => Promise<Change<Key>>;
}) {
  const { data, error, reload } = useQuery(title, load, { once: true });
  useEffect(() => {
    if (data) openDialog(<ChangeDialog change={data} />);
  }, [data]);
  return (
    <Dialog title={title}>
      <div class="dialog-body">
        {error ? <Failure message={error} retry={reload} /> : <Skeleton rows={3} />}
      </div>
    </Dialog>
  );
}

export function showDetails(title: string, content: ComponentChildren) {
  openDialog(
    <Dialog title={title}>
      <div class="dialog-body" tabIndex={0}>
        {content}
      </div>
      <div class="dialog-foot">
        <button class="button" data-focus onClick={closeDialog}>
          Done
        </button>
      </div>
    </Dialog>,
  );
}

function confirm(done: string, plan: Plan, answer: unknown, isOpen: boolean) {
  const warnings = isRecord(answer) && Array.isArray(answer.Warnings) ? answer.Warnings.map(String) : [];
  const unseen = warnings.filter((text) => !plan.forecast?.Warnings?.includes(text));
  const result = plan.result?.();
  // A slow change may end after the user has gone on to another dialog.
  const mayShow = isOpen || !document.querySelector("dialog");
  if (result || (mayShow && unseen.length > 0)) {
    showDetails(
      done,
      <>
        {result}
        <Warnings warnings={unseen} />
      </>,
    );
  } else {
    if (isOpen) closeDialog();
    showToast([done, ...unseen].join(": "));
  }
  refresh();
  invalidate();
}

function Preview({ plan, isOutdated }: { plan: Plan; isOutdated: boolean }) {
  return (
    <div class="stack" aria-busy={isOutdated}>
      <div class="stack tight">
        <h3 class="label">Plan</h3>
        {plan.effect && (
          <p>
            <Message text={plan.effect} />
          </p>
        )}
        {plan.differences && <Differences differences={plan.differences} />}
        {plan.forecast && <Steps forecast={plan.forecast} />}
        <Warnings warnings={plan.forecast?.Warnings} />
        <Warnings warnings={plan.warnings} />
      </div>
      <div class="stack tight">
        <h3 class="label">Equivalent command</h3>
        <Command text={plan.command} />
      </div>
    </div>
  );
}

function ChangeDialog<Key extends string>({ change }: { change: Change<Key> }) {
  const all = Object.entries<Field>(change.fields ?? {}) as [Key, Field][];
  const initial = all.map(([key, field]) => [key, field.value ?? field.choices?.[0]?.[0] ?? ""]);
  const [values, setValues] = useState(Object.fromEntries(initial) as Record<Key, string>);
  const [typed, setTyped] = useState("");
  const [failures, setFailures] = useState<unknown[]>([]);
  const [isApplying, setApplying] = useState(false);
  const form = useRef<HTMLFormElement>(null);

  const fields = all.filter(([, field]) => field.shownIf?.(values) ?? true);
  const isComplete = fields.every(([key, field]) => isFilled(field, values[key]));
  const blocked = changesBlocked.value;
  const wanted = JSON.stringify([values, failures.length]);
  const isSettled = useSettled(wanted) === wanted;
  const query = useQuery(isComplete && isSettled && !blocked && wanted, async () => change.plan(values), {
    once: true,
  });
  // The previous plan stays while the next one loads, so that the dialog does not jump.
  const shown = useRef<Plan | undefined>(undefined);
  shown.current = isComplete && !query.error ? (query.data ?? shown.current) : undefined;

  const plan = query.data;
  const mayApply =
    plan && !isApplying && plan.differences?.length !== 0 && typed === (change.typedName ?? "");
  const failure = failures.at(-1);

  async function submit(event: Event) {
    event.preventDefault();
    if (!mayApply) return;
    setApplying(true);
    try {
      confirm(change.done, plan, await plan.apply(), !!form.current);
    } catch (error) {
      setFailures([...failures, error]);
      setApplying(false);
    }
  }

  return (
    <Dialog title={change.title} kind={change.wide ? "wide" : undefined}>
      <form ref={form} onSubmit={(event) => void submit(event)}>
        <div class="dialog-body">
          {change.warning && <Notice tone="warning">{change.warning}</Notice>}
          <div class="fields">
            {fields.map(([key, field]) => (
              <Input
                key={key}
                field={field}
                value={values[key]}
                onChange={(value) => setValues((old) => ({ ...old, [key]: value }))}
              />
            ))}
          </div>
          {failure instanceof Conflict && (
            <div class="stack tight">
              <h3 class="label">Their change</h3>
              <Differences differences={failure.theirs} />
            </div>
          )}
          {query.error && <Failure message={query.error} retry={query.reload} />}
          {!isComplete && <p class="pending-plan muted">Fill in the form to see the plan and the command.</p>}
          {shown.current ? (
            <Preview plan={shown.current} isOutdated={!plan && !blocked} />
          ) : (
            isComplete && !query.error && !blocked && <Skeleton rows={3} />
          )}

          {change.typedName && (
            <Input
              field={{ label: `Type ${change.typedName} to confirm` }}
              value={typed}
              onChange={setTyped}
            />
          )}
        </div>
        <div class="dialog-foot">
          {(blocked ?? failure) !== undefined && (
            <Notice tone="bad">
              <Message text={blocked ?? messageOf(failure)} />
            </Notice>
          )}
          <button type="button" class="button" data-focus onClick={closeDialog}>
            Cancel
          </button>
          <button
            class={change.danger ? "button primary danger" : "button primary"}
            aria-disabled={!mayApply}
            aria-busy={isApplying}
          >
            {change.verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

// Follows a move or a restore until its tasks run again, and cancels it.
import { Ban } from "lucide-preact";
import { useRef } from "preact/hooks";
import { read, remove } from "../../api/client";
import type { Transfer } from "../../api/types";
import { swarmIn } from "../../lib/command";
import { some } from "../../lib/format";
import { describe } from "../../model/volumes";
import { invalidate, useQuery } from "../../state/query";
import { can } from "../../state/session";
import { ActionButton } from "../../ui/actions";
import { Loaded } from "../../ui/states";
import { Notice, type Tone } from "../../ui/status";
import { Message } from "../../ui/text";
import { offer } from "../dialog";

const oldData = ({ DiscardsOld }: Transfer) =>
  DiscardsOld ? "The old data may already be deleted." : "The old data are unchanged.";

function stepOf(transfer: Transfer): { tone: Tone; text: string } {
  const { State, Tasks } = transfer;
  if (State === "failed") return { tone: "bad", text: `has failed: ${transfer.Error}. ${oldData(transfer)}` };
  if (State === "copying") return { tone: "busy", text: "is copying the files." };
  if (State !== "complete")
    return { tone: "busy", text: "is stopping the tasks, and switching to the new data." };
  if (Tasks.length > 0)
    return { tone: "busy", text: `has switched to the new data. Waiting for ${some(Tasks)} to start.` };
  return { tone: "good", text: "is complete." };
}

function cancel(transfer: Transfer, namespace: string) {
  if (["complete", "failed"].includes(transfer.State) || !can("update persistentvolumeclaims", namespace))
    return false;
  const verb = transfer.IsMove ? "Stop move" : "Stop restore";
  return offer(verb, Ban, {
    title: `Stop the ${describe(transfer)}`,
    verb,
    done: `Stopped the ${describe(transfer)}`,
    plan: () => ({
      effect: `The copied files are discarded. ${oldData(transfer)}`,
      command: swarmIn(
        namespace,
        "volume",
        "move",
        "--cancel",
        ...Object.values(transfer.Volumes).slice(0, 1),
      ),
      apply: async () => {
        const { State } = await remove<Transfer>(`transfers/${transfer.ID}`, { namespace });
        if (State !== "failed") throw new Error("It is too late: the new data are in service.");
      },
    }),
  });
}

export function Progress({ id, namespace }: { id: string; namespace: string }) {
  const ended = useRef<Transfer | undefined>(undefined);
  async function load() {
    const transfer = await read<Transfer>(`transfers/${id}`, { namespace });
    if (stepOf(transfer).tone !== "busy") {
      ended.current = transfer;
      invalidate();
    }
    return transfer;
  }
  const query = useQuery(id, async () => ended.current ?? load(), {
    once: true,
    everyMs: ended.current ? undefined : 1000,
  });
  return (
    <div class="stack" aria-live="polite">
      <Loaded query={query}>
        {(transfer) => (
          <Notice tone={stepOf(transfer).tone} action={<ActionButton action={cancel(transfer, namespace)} />}>
            <Message text={`The ${describe(transfer)} ${stepOf(transfer).text}`} />
          </Notice>
        )}
      </Loaded>
    </div>
  );
}

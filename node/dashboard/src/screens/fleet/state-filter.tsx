// Counts the sites of each state, and shows only one state on request.
import { number } from "../../lib/format";
import { param, setParams } from "../../state/route";
import { type State, ToneIcon } from "../../ui/status";

export const isChosen = ({ id }: { id: string }) => !param("show") || param("show") === id;

export function StateFilter({ groups }: { groups: { id: string; state: State; members: unknown[] }[] }) {
  return (
    <div class="toolbar state-filter" role="group" aria-label="States">
      {groups.map(({ id, state, members }) => (
        <button
          key={id}
          class="button"
          aria-pressed={param("show") === id}
          onClick={() => setParams({ show: param("show") === id ? "" : id })}
        >
          <ToneIcon {...state} />
          {number(members.length)} {state.word.toLowerCase()}
        </button>
      ))}
    </div>
  );
}

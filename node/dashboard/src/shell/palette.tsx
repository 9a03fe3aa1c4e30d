// Finds any object or action by a few letters.
import { Search } from "lucide-preact";
import { useState } from "preact/hooks";
import { clip, matches } from "../lib/format";
import { NamespaceTag } from "../model/links";
import { useQuery } from "../state/query";
import { Dialog, closeDialog, openDialog } from "../ui/dialog";
import { type Entry, knownEntries, loadEntries } from "./entries";

const SHOWN = 9;

export const showPalette = () => openDialog(<Palette />);

function Palette() {
  const [text, setText] = useState("");
  const [selected, setSelected] = useState(0);
  // The entries are fixed while the palette is open, so that the selection never moves.
  const [known] = useState(knownEntries);
  const loaded = useQuery("entries", loadEntries).data ?? [];
  const isExact = (entry: Entry) => Number(entry.label.toLowerCase() === text.trim().toLowerCase());
  const all = [...known, ...loaded].filter((it) => matches(`${it.label} ${it.kind}`, text));
  const found = all.sort((a, b) => isExact(b) - isExact(a)).slice(0, SHOWN);

  function choose(entry?: Entry) {
    if (!entry) return;
    closeDialog();
    entry.run();
  }

  function onKeyDown(event: KeyboardEvent) {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step) setSelected((selected + step + found.length) % Math.max(found.length, 1));
    else if (event.key === "Enter") choose(found[selected]);
    else return;
    event.preventDefault();
  }

  return (
    <Dialog title="Search" kind="palette">
      <div class="row">
        <Search />
        <input
          type="text"
          role="combobox"
          aria-label="Find an object or action"
          placeholder="Find a service, a node or an action"
          aria-expanded={found.length > 0}
          aria-controls="found"
          aria-activedescendant={found[selected] && `found-${selected}`}
          spellcheck={false}
          autocapitalize="off"
          value={text}
          onKeyDown={onKeyDown}
          onInput={(event) => {
            setText(event.currentTarget.value);
            setSelected(0);
          }}
        />
        <kbd aria-hidden="true">Esc</kbd>
      </div>
      <ul id="found" role="listbox" aria-label="Results" hidden={found.length === 0}>
        {found.map((entry, index) => (
          <li
            id={`found-${index}`}
            role="option"
            aria-selected={index === selected}
            onPointerMove={() => setSelected(index)}
            onClick={() => choose(entry)}
          >
            <entry.icon />
            <span class="row grow">
              <span class="line">{clip(entry.label)}</span>
              <NamespaceTag name={entry.namespace} />
            </span>
            <span class="label">{entry.kind}</span>
          </li>
        ))}
      </ul>
      {found.length === 0 && (
        <p class="empty muted" role="status">
          Nothing matches.
        </p>
      )}
    </Dialog>
  );
}

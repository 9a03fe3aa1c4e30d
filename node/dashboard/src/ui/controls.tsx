// Filters and choices. Their values are in the URL.
import { ChevronsUpDown, Search } from "lucide-preact";
import { clip } from "../lib/format";
import { isPhone } from "../state/browser";
import { param, setParams } from "../state/route";

export type Choices = [value: string, label: string][];

export function Filter({ label }: { label: string }) {
  return (
    <div class="filter">
      <Search />
      <input
        type="search"
        aria-label={label}
        placeholder={isPhone.value ? label.split(" ")[0] : label}
        data-key="/"
        spellcheck={false}
        maxLength={200}
        value={param("q")}
        onInput={(event) => setParams({ q: event.currentTarget.value })}
      />
      <kbd aria-hidden="true">/</kbd>
    </div>
  );
}

/** A few choices for the parameter `name`. The default has the empty value. */
export function Segments({ label, name, choices }: { label: string; name: string; choices: Choices }) {
  return (
    <div class="segments" role="group" aria-label={label}>
      {choices.map(([value, text]) => (
        <button key={value} aria-pressed={param(name) === value} onClick={() => setParams({ [name]: value })}>
          {text}
        </button>
      ))}
    </div>
  );
}

interface SelectProps {
  label: string;
  value: string;
  choices: Choices;
  onChange: (value: string) => void;
}

export function Select({ label, value, choices, onChange }: SelectProps) {
  return (
    <span class="select">
      <select aria-label={label} value={value} onChange={(event) => onChange(event.currentTarget.value)}>
        {choices.map(([choice, text]) => (
          <option key={choice} value={choice}>
            {clip(text, 80)}
          </option>
        ))}
      </select>
      <ChevronsUpDown />
    </span>
  );
}

// One line of a log. JSON and very long lines are folded.
import { ChevronDown, ChevronRight } from "lucide-preact";
import { useState } from "preact/hooks";
import { clip, clockTime, exactTime, taskName } from "../lib/format";
import { isRecord } from "../lib/patch";
import { Name } from "../ui/text";
import { type Piece, pieces, plainText } from "./ansi";
import type { Line } from "./buffer";

const FOLD_AT = 1000;
const TASK_COLOURS = ["blue", "cyan", "magenta", "grey"];
const ERROR = /\b(FATAL|ERROR|PANIC|CRITICAL)\b|^(error|fatal|panic)\b|level"?[=:] ?"?(error|fatal)/;

function parse(text: string): Record<string, unknown> | undefined {
  // Deep nesting would grow quadratically when it is indented.
  if (!text.startsWith("{") || text.split(/[[{]/, 500).length === 500) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    return isRecord(value) ? value : undefined;
  } catch {
    return undefined;
  }
}

const brief = (value: unknown) =>
  plainText(clip(typeof value === "string" ? value : JSON.stringify(value), 300));

/** The level and the message come first, and the other fields step back. */
function folded(record: Record<string, unknown>): Piece[] {
  const leading = ["level", "msg", "message"].filter((key) => typeof record[key] === "string");
  const rest = Object.entries(record)
    .filter(([key]) => !leading.includes(key))
    .slice(0, 20);
  return [
    ...leading.map((key) => ({
      text: `${key === "level" ? brief(record[key]).toUpperCase().padEnd(5) : brief(record[key])} `,
      classes: "",
    })),
    ...rest.map(([key, value]) => ({
      text: ` ${brief(key)}=${brief(value)}`,
      classes: leading.length > 0 ? "ansi-grey" : "",
    })),
  ];
}

function marked(text: string, search: string) {
  if (!search) return text;
  const pattern = new RegExp(`(${search.replace(/[^\w\s]/g, "\\$&")})`, "i");
  return text.split(pattern).map((part, index) => (index % 2 ? <mark>{part}</mark> : part));
}

function taskColour(name: string): string {
  const hash = Array.from(name).reduce((total, letter) => total + letter.charCodeAt(0), 0);
  return `ansi-${TASK_COLOURS[hash % TASK_COLOURS.length] ?? ""}`;
}

export function LogLine({ line, search }: { line: Line; search: string }) {
  const [isOpen, setOpen] = useState(false);
  const record = parse(line.Line);
  function content(): Piece[] {
    if (!record) return pieces(isOpen ? line.Line : clip(line.Line, FOLD_AT));
    return isOpen ? [{ text: JSON.stringify(record, null, 2), classes: "" }] : folded(record);
  }
  return (
    <div class={ERROR.test(plainText(line.Line.slice(0, 200))) ? "log-line bad" : "log-line"}>
      <time data-tip={`${exactTime(line.At)} · ${line.NodeHostname} · ${line.Stream}`}>
        {clockTime(line.At)}
      </time>
      <span class={taskColour(line.TaskName)}>
        <Name text={taskName(line.TaskName, line.NodeHostnameShared ? "" : line.NodeHostname)} />
      </span>
      <span class="log-text">
        {(record ?? line.Line.length > FOLD_AT) && (
          <button aria-label="Whole line" aria-expanded={isOpen} onClick={() => setOpen(!isOpen)}>
            {isOpen ? <ChevronDown /> : <ChevronRight />}
          </button>
        )}
        {content().map(({ text, classes }) => (
          <span class={classes}>{marked(text, search)}</span>
        ))}
      </span>
    </div>
  );
}

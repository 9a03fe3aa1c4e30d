// A text area with line numbers, in which the lines with mistakes are marked.
import { useState } from "preact/hooks";

const LINE_HEIGHT = 20;
const LINES_IN_VIEW = 40;

export function selectLine(line: number) {
  const area = document.querySelector<HTMLTextAreaElement>(".editor textarea");
  if (!area) return;
  const lines = area.value.split("\n").slice(0, line);
  const end = lines.join("\n").length;
  area.focus();
  area.setSelectionRange(end - (lines.at(-1)?.length ?? 0), end);
  area.scrollTop = (line - 5) * LINE_HEIGHT;
}

export function Editor({
  text,
  marked,
  onChange,
}: {
  text: string;
  marked: number[];
  onChange: (text: string) => void;
}) {
  const [top, setTop] = useState(0);
  const above = Math.floor(top / LINE_HEIGHT);
  const length = Math.min(text.split("\n").length - above, LINES_IN_VIEW);
  const numbers = Array.from({ length }, (_, index) => above + index + 1);
  return (
    <div class="card editor">
      <div class="gutter mono" aria-hidden="true">
        <div style={{ translate: `0 ${-(top % LINE_HEIGHT)}px` }}>
          {numbers.map((line) => (
            <span class={marked.includes(line) ? "bad" : undefined}>{line}</span>
          ))}
        </div>
      </div>
      <textarea
        aria-label="File content"
        placeholder="Paste a Compose, Kubernetes or native file"
        spellcheck={false}
        autocapitalize="off"
        value={text}
        onInput={(event) => onChange(event.currentTarget.value)}
        onScroll={(event) => setTop(event.currentTarget.scrollTop)}
      />
    </div>
  );
}

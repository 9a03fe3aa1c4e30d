// Text from the cluster, which may have any content and any length.
import { useComputed } from "@preact/signals";
import { Check, Copy } from "lucide-preact";
import { useRef, useState } from "preact/hooks";
import { clip, exactTime, relativeTime } from "../lib/format";
import { now } from "../state/browser";

const TAIL = 8;

/** A name that is cut in the middle if it does not fit. */
export function Name({ text, href, mono }: { text: string; href?: string; mono?: boolean }) {
  const isLong = text.length > 2 * TAIL;
  // The end that stays visible is an image's tag, or else begins with a word if there is one.
  const tail =
    /:[\w.-]{5,18}$/.exec(text.slice(-19))?.[0] ??
    /(?<=[-_:/.])\S{5,}$/.exec(text.slice(-TAIL - 3))?.[0] ??
    text.slice(-TAIL).replace(/.*\s/, "");
  const parts = (
    <>
      <span>
        {isLong ? clip(text.slice(0, text.length - tail.length), 200).replace(/ $/, "\u00a0") : text}
      </span>
      {isLong && <span>{tail}</span>}
    </>
  );
  const shared = { class: mono ? "name mono" : "name", "data-tip": isLong ? clip(text) : undefined };
  return href ? (
    <a {...shared} href={href} aria-label={isLong ? clip(text, 200) : undefined}>
      {parts}
    </a>
  ) : (
    <span {...shared}>{parts}</span>
  );
}

/** One quiet line, with the whole text on hover. With `wraps`, a short table shows all of it. */
export function Note({ text, wraps }: { text?: string | null; wraps?: boolean }) {
  if (!text) return <None />;
  return (
    <span
      class={wraps ? "line muted wraps" : "line muted"}
      data-tip={text.length > 24 ? clip(text) : undefined}
    >
      {clip(text)}
    </span>
  );
}

export const None = () => <span class="none" />;

/** A message of the API, in which backquotes mark commands. */
export function Message({ text }: { text: string }) {
  return (
    <>
      {clip(text, 2000)
        .split(/`([^`]+)`/)
        .map((part, index) => (index % 2 ? <code>{part}</code> : part))}
    </>
  );
}

function Relative({ at }: { at: string | number }) {
  return <>{useComputed(() => relativeTime(at, now.value))}</>;
}

export function Time({ at }: { at?: string | number | null }) {
  if (!at || Number.isNaN(new Date(at).getTime())) return <None />;
  return (
    <time dateTime={new Date(at).toISOString()} data-tip={exactTime(at)} tabIndex={0}>
      <Relative key={at} at={at} />
    </time>
  );
}

export function Tags({ items }: { items: string[] }) {
  if (items.length === 0) return <None />;
  return (
    <span class="tags">
      {items.slice(0, 200).map((item) => (
        <span class="tag mono">
          <Name text={item} />
        </span>
      ))}
    </span>
  );
}

export const pairs = (record: Record<string, string> = {}) =>
  Object.entries(record).map(([key, value]) => `${key}=${value}`);

/** A command, or with `plain` another text, and a button that copies it. */
export function Command({ text, plain }: { text: string; plain?: boolean }) {
  const [isCopied, setCopied] = useState(false);
  const code = useRef<HTMLElement>(null);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
      setTimeout(() => setCopied(false), 1500);
    } catch {
      if (code.current) getSelection()?.selectAllChildren(code.current);
    }
  }
  return (
    <div class={plain ? "command" : "command prompt"}>
      <code ref={code} tabIndex={text.length > 120 ? 0 : undefined}>
        {clip(text, 20_000)}
      </code>
      <button
        type="button"
        class="button quiet icon"
        aria-label={isCopied ? "Copied" : "Copy"}
        onClick={() => void copy()}
      >
        {isCopied ? <Check class="toned good" /> : <Copy />}
      </button>
    </div>
  );
}

// A state is always an icon and a word, never a colour alone.
import {
  CircleCheck,
  CircleDashed,
  CircleX,
  Info,
  type LucideIcon,
  RefreshCw,
  TriangleAlert,
} from "lucide-preact";
import type { ComponentChildren } from "preact";

export type Tone = "good" | "warning" | "bad" | "busy" | "idle";

export interface State {
  tone: Tone;
  word: string;
  icon?: LucideIcon;
}

const ICONS = {
  good: CircleCheck,
  warning: TriangleAlert,
  bad: CircleX,
  busy: RefreshCw,
  idle: CircleDashed,
};

export function ToneIcon({ tone, icon }: Omit<State, "word">) {
  const Icon = icon ?? ICONS[tone];
  return <Icon class={`toned ${tone}`} />;
}

export function Status({ tone, word, icon, badge }: State & { badge?: boolean }) {
  return (
    <span class={`status ${tone} ${badge ? "badge" : ""}`}>
      <ToneIcon tone={tone} icon={icon} />
      {word}
    </span>
  );
}

export function Notice({
  tone,
  children,
  action,
}: {
  tone: Tone;
  children: ComponentChildren;
  action?: ComponentChildren;
}) {
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : undefined}>
      <ToneIcon tone={tone} icon={tone === "idle" ? Info : undefined} />
      <div class="grow">{children}</div>
      {action}
    </div>
  );
}

/** A thin bar for a share from 0 to 1, with an optional mark. The text beside it has the figures. */
export function Bar({ share, mark, tone }: { share: number; mark?: number; tone?: Tone }) {
  const width = (value: number) => `${Math.min(value, 1) * 100}%`;
  return (
    <span class={`bar ${tone ?? (share >= 0.9 ? "warning" : "busy")}`}>
      {share > 0 && <span style={{ width: width(share) }} />}
      {!!mark && <i style={{ left: width(mark) }} />}
    </span>
  );
}

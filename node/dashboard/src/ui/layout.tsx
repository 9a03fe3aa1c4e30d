// The parts of a screen: header, sections, tabs and facts.
import type { ComponentChildren } from "preact";
import { capital, clip } from "../lib/format";
import { link } from "../state/route";

interface HeaderProps {
  title: string;
  badge?: ComponentChildren;
  subtitle?: ComponentChildren;
  children?: ComponentChildren;
}

export function Header({ title, badge, subtitle, children }: HeaderProps) {
  return (
    <div class="header">
      <div class="grow">
        <div class="title">
          <h1>{clip(title, 200)}</h1>
          {badge}
        </div>
        {subtitle && <div class="subtitle">{subtitle}</div>}
      </div>
      <div class="buttons">{children}</div>
    </div>
  );
}

export function Section({
  title,
  aside,
  children,
}: {
  title: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}) {
  return (
    <section class="section" aria-label={title}>
      <div class="section-head">
        <h2>{title}</h2>
        {aside}
      </div>
      {children}
    </section>
  );
}

export interface Tab {
  id: string;
  title?: string;
  count?: number;
  view: ComponentChildren;
}

/** Tabs are links below `base`. A tab that is `false` is left out. */
export function Tabs({ base, current, tabs }: { base: string[]; current?: string; tabs: (Tab | false)[] }) {
  const offered = tabs.filter((tab) => tab !== false);
  const shown = offered.find((tab) => tab.id === current) ?? offered[0];
  return (
    <div class="stack">
      <nav class="tabs" aria-label="Tabs">
        {offered.map((tab) => (
          <a key={tab.id} href={link([...base, tab.id])} aria-current={tab === shown ? "page" : undefined}>
            {tab.title ?? capital(tab.id)}
            {!!tab.count && (
              <span class="count" aria-hidden="true">
                {tab.count}
              </span>
            )}
          </a>
        ))}
      </nav>
      <div class="stack" key={shown?.id}>
        {shown?.view}
      </div>
    </div>
  );
}

/** Named values, side by side or as rows. Empty values are left out. */
export function Facts({ facts, rows }: { facts: Record<string, ComponentChildren>; rows?: boolean }) {
  return (
    <dl class={rows ? "card fact-rows" : "card facts"}>
      {Object.entries(facts)
        .filter(([, value]) => value)
        .map(([name, value]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </div>
        ))}
    </dl>
  );
}

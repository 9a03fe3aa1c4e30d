// The states of a view without data: loading, empty, no match, error and no access.
import { Lock, type LucideIcon, SearchX } from "lucide-preact";
import type { ComponentChildren } from "preact";
import { directed } from "../lib/command";
import type { Query } from "../state/query";
import { setParams } from "../state/route";
import { Notice } from "./status";
import { Command, Message } from "./text";

export function Skeleton({ rows = 5 }: { rows?: number }) {
  return (
    <div class="skeleton" role="status" aria-busy="true" aria-label="Loading">
      {Array.from({ length: rows }, () => (
        <div>
          <i />
          <i />
          <i />
        </div>
      ))}
    </div>
  );
}

interface EmptyProps {
  icon: LucideIcon;
  text: string;
  command?: string;
  children?: ComponentChildren;
}

export function Empty({ icon: Icon, text, command, children }: EmptyProps) {
  return (
    <div class="empty">
      <span class="emblem idle">
        <Icon />
      </span>
      <p>{text}</p>
      {command && <Command text={directed(command)} />}
      {children}
    </div>
  );
}

export function NoMatch() {
  return (
    <Empty icon={SearchX} text="Nothing matches the filter.">
      <button class="button" onClick={() => setParams({ q: "", show: "" })}>
        Clear filter
      </button>
    </Empty>
  );
}

export function NoAccess() {
  return (
    <div class="card">
      <Empty
        icon={Lock}
        text="Your role does not allow this view. Ask an administrator for a grant."
        command="swarm whoami"
      />
    </div>
  );
}

export function Failure({ message, retry }: { message: string; retry: () => void }) {
  return (
    <Notice
      tone="bad"
      action={
        <button type="button" class="button" onClick={retry}>
          Retry
        </button>
      }
    >
      <Message text={message} />
    </Notice>
  );
}

export function Loaded<T>({
  query,
  children,
}: {
  query: Query<T>;
  children: (data: T) => ComponentChildren;
}) {
  return (
    <>
      {query.error && <Failure message={query.error} retry={query.reload} />}
      {query.data === undefined ? !query.error && <Skeleton /> : children(query.data)}
    </>
  );
}

// Data that one screen reads, and reads again after events or at an interval.
import { useEffect, useRef, useState } from "preact/hooks";
import { type Api, messageOf } from "../api/client";
import { coalesce } from "../lib/timing";
import { isVisible } from "./browser";
import { isConnected } from "./connection";

type Event = Api["EventEntry"];

export interface Query<T> {
  data?: T;
  error?: string;
  reload: () => void;
}

interface Refresh {
  on?: (event: Event) => boolean;
  everyMs?: number;
  /** Not loaded again after a change. */
  once?: boolean;
}

const listeners = new Set<(events?: Event[]) => void>();

/** Reloads the queries that these events concern, or all queries. */
export function invalidate(events?: Event[]) {
  for (const listener of listeners) listener(events);
}

export const onTypes = (...types: string[]): Refresh => ({ on: (event) => types.includes(event.Type) });

/** Loads again when `key` changes, and not at all while it is `false`. After an error, the last data stay. */
export function useQuery<T>(key: string | false, load: () => Promise<T>, refresh: Refresh = {}): Query<T> {
  const [state, setState] = useState<{ key?: string; data?: T; error?: string }>({});
  const [attempt, setAttempt] = useState(0);
  const latest = useRef({ load, refresh });
  latest.current = { load, refresh };
  const isActive = isVisible.value && isConnected.value;

  useEffect(() => {
    if (key === false || !isActive) return;
    let isWanted = true;
    const store: typeof setState = (next) => {
      if (isWanted) setState(next);
    };
    const run = coalesce(async () => {
      try {
        if (isWanted) store({ key, data: await latest.current.load() });
      } catch (error) {
        store((old) => ({ key, data: old.key === key ? old.data : undefined, error: messageOf(error) }));
      }
    });
    const listener = (events?: Event[]) => {
      if (!events || events.some((event) => latest.current.refresh.on?.(event))) run();
    };
    run();
    if (!refresh.once) listeners.add(listener);
    const timer = refresh.everyMs && setInterval(run, refresh.everyMs);
    return () => {
      isWanted = false;
      listeners.delete(listener);
      clearInterval(timer);
    };
  }, [key, isActive, attempt, refresh.everyMs]);

  const reload = () => setAttempt(attempt + 1);
  const { data, error } = state.key === key ? state : {};
  if (isConnected.value) return { data, error, reload };
  return { data, error: data === undefined ? "The node does not answer." : undefined, reload };
}

/** The value, once it has not changed for a moment. */
export function useSettled(value: string, ms = 250): string {
  const [settled, setSettled] = useState(value);
  useEffect(() => {
    const timer = setTimeout(() => setSettled(value), ms);
    return () => clearTimeout(timer);
  }, [value]);
  return settled;
}

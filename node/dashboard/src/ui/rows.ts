// Which rows of a list are rendered: those in view, and never so that the row under the pointer moves.
import type { RefObject } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";

const STEP = 20;
/** A table up to this length is rendered whole, so its rows may differ in height. */
export const SHORT = 60;

/** The range of rows that is in the window or near it. */
export function useRowsInView(body: RefObject<HTMLElement | null>, rowHeight: number, total: number) {
  const [first, setFirst] = useState(0);
  useLayoutEffect(() => {
    const measure = () => {
      const above = -(body.current?.getBoundingClientRect().top ?? 0) / rowHeight;
      setFirst(Math.max(0, Math.floor(Math.min(above, total) / STEP) - 1) * STEP);
    };
    measure();
    addEventListener("scroll", measure, { passive: true });
    return () => removeEventListener("scroll", measure);
  }, [rowHeight, total]);
  if (total <= SHORT) return [0, total] as const;
  return [
    first,
    Math.min(total, first + Math.ceil(Math.max(screen.height, innerHeight) / rowHeight) + 3 * STEP),
  ] as const;
}

/** Keeps the order of the rows down to the one under the pointer. Their content stays live. */
export function useSteadyRows<T extends { key: string }>(live: T[]) {
  const [pointed, setPointed] = useState<string>();
  const shown = useRef<(T & { isGone?: boolean })[]>(live);
  const release = () => setPointed(undefined);
  useEffect(() => {
    const types = ["keydown", "input", "hashchange", "blur"];
    for (const type of types) addEventListener(type, release);
    return () => {
      for (const type of types) removeEventListener(type, release);
    };
  }, []);

  const held = shown.current.slice(0, shown.current.findIndex((row) => row.key === pointed) + 1);
  const heldKeys = new Set(held.map((row) => row.key));
  const end = live.findLastIndex((row) => heldKeys.has(row.key)) + 1;
  const above = new Map(live.slice(0, end).map((row) => [row.key, row]));
  shown.current = [...held.map((row) => above.get(row.key) ?? { ...row, isGone: true }), ...live.slice(end)];

  return {
    rows: shown.current,
    /** The number of rows that appear when the pointer leaves. */
    waiting: [...above.keys()].filter((key) => !heldKeys.has(key)).length,
    release,
    point: (key: string) => (event: PointerEvent) => {
      if (event.pointerType === "mouse") setPointed(key);
    },
  };
}

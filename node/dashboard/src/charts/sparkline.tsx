// A small line with a zero baseline and gaps. The figure beside it carries the value.
import type { Points } from "../state/usage";

/** `floor` is the least top of the scale, so that noise around zero stays flat. */
export function Sparkline({ points: all, floor }: { points: Points; floor: number }) {
  // The samples of a new object fill the width.
  const known = all.slice(
    all.findIndex((it) => it !== null),
    all.at(-1) === null ? -1 : undefined,
  );
  const points = known.length === 1 ? [...known, ...known] : known;
  const top = Math.max(floor, ...points.map((value) => (value ?? 0) * 1.4));
  let [line, area, start] = ["", "", 0];
  points.forEach((value, x) => {
    if (value === null) return;
    const isFirst = points[x - 1] == null;
    const step = `${isFirst ? "M" : "L"}${x} ${(100 - (value / top) * 100).toFixed(1)}h0`;
    if (isFirst) start = x;
    line += step;
    area += points[x + 1] == null ? `${step}V100H${start}Z` : step;
  });
  const width = Math.max(points.length - 1, 1);
  return (
    <svg class="sparkline" viewBox={`0 0 ${width} 100`} preserveAspectRatio="none" aria-hidden="true">
      <path class="baseline" d={`M0 100H${width}`} />
      <path class="area" d={area} />
      <path d={line} />
    </svg>
  );
}

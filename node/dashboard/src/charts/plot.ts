// The look of a chart, as options of uPlot.
import type uPlot from "uplot";
import { clockTime } from "../lib/format";

export interface Figure {
  title: string;
  metric: string;
  format: (value: number) => string;
  /** The least top of the scale. */
  floor: number;
  binary?: boolean;
  limit?: number | null;
  /** Times of updates, in seconds. */
  marks?: { at: number; label: string }[];
}

export const HEIGHT = 180;
const DATE = new Intl.DateTimeFormat("en", { month: "short", day: "numeric" });
const POWERS_OF_TWO = Array.from({ length: 50 }, (_, power) => 2 ** power);

/** A canvas needs resolved colours. */
function colour(host: HTMLElement, token: string): string {
  host.style.color = `var(--${token})`;
  return getComputedStyle(host).color;
}

function drawGuides(plot: uPlot, { limit, marks = [] }: Figure, stroke: string) {
  const { ctx, bbox } = plot;
  const unit = devicePixelRatio;
  ctx.save();
  Object.assign(ctx, {
    strokeStyle: stroke,
    fillStyle: stroke,
    lineWidth: unit,
    textAlign: "right",
    textBaseline: "bottom",
  });
  const y = plot.valToPos(limit ?? 0, "y", true);
  if (limit && y >= bbox.top) {
    ctx.setLineDash([4 * unit, 4 * unit]);
    ctx.stroke(new Path2D(`M${bbox.left} ${y}h${bbox.width}`));
  }
  ctx.setLineDash([unit, 3 * unit]);
  let labelled = Infinity;
  for (const { at, label } of marks) {
    const x = Math.min(plot.valToPos(at, "x", true), bbox.left + bbox.width);
    if (x < bbox.left) continue;
    ctx.stroke(new Path2D(`M${x} ${bbox.top}v${bbox.height}`));
    if (Math.abs(labelled - x) < 48 * unit) continue;
    ctx.fillText(label, x + 8 * unit, bbox.top - 2 * unit);
    labelled = x;
  }
  ctx.restore();
}

/** The scale includes the limit, unless that would flatten the line. */
function top(peak: number, { floor, limit }: Figure): number {
  return Math.max(floor, peak * 1.2, limit && limit < peak * 20 ? limit * 1.05 : 0);
}

export function options(
  host: HTMLElement,
  figure: () => Figure,
  onCursor: (index?: number) => void,
): uPlot.Options {
  const [accent, muted, rule] = [colour(host, "accent"), colour(host, "muted"), colour(host, "rule")];
  const axis = { stroke: muted, font: "11px Inter, system-ui", ticks: { show: false } };
  const tick = (seconds: number, step: number) =>
    step >= 86_400 ? DATE.format(seconds * 1000) : clockTime(seconds * 1000).slice(0, step < 60 ? 8 : 5);
  return {
    width: host.clientWidth,
    height: HEIGHT,
    padding: [16, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, sync: { key: "charts" }, drag: { x: false }, points: { size: 7, fill: accent } },
    scales: { y: { range: (_plot, _least, peak) => [0, top(peak, figure())] } },
    axes: [
      {
        ...axis,
        size: 28,
        space: 72,
        grid: { show: false },
        values: (_plot, all, _axis, _space, step) => all.map((it) => tick(it, step)),
      },
      {
        ...axis,
        size: 68,
        space: 28,
        grid: { stroke: rule, width: 1 },
        values: (_plot, all) => all.map(figure().format),
        ...(figure().binary && { incrs: POWERS_OF_TWO }),
      },
    ],
    series: [
      {},
      { stroke: accent, width: 1.5, fill: accent.replace(")", ", 0.1)"), points: { show: false } },
    ],
    hooks: {
      draw: [(plot) => drawGuides(plot, figure(), muted)],
      setCursor: [(plot) => onCursor(plot.cursor.idx ?? undefined)],
    },
  };
}

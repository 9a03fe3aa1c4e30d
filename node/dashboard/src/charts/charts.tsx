// The charts of a service or node, with one time range and one cursor.
import { ChartLine } from "lucide-preact";
import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { History } from "../api/types";
import { bytes, exactTime, percent, some } from "../lib/format";
import { isDark } from "../state/browser";
import { param } from "../state/route";
import { newest, pointsOf, useHistory } from "../state/usage";
import { Segments } from "../ui/controls";
import { Section } from "../ui/layout";
import { Empty, Loaded } from "../ui/states";
import { type Figure, HEIGHT, options } from "./plot";

const RANGES = new Map([
  ["", 900],
  ["1h", 3600],
  ["24h", 86_400],
  ["7d", 604_800],
  ["30d", 2_592_000],
]);

/** 100% is one core. */
export const CPU: Figure = {
  title: "CPU",
  metric: "cpu",
  format: (milli) => percent(milli / 1000),
  floor: 20,
};
export const MEMORY: Figure = {
  title: "Memory",
  metric: "memory",
  format: bytes,
  floor: 2 ** 20,
  binary: true,
};

function Chart({ figure, history }: { figure: Figure; history: History }) {
  const host = useRef<HTMLDivElement>(null);
  const latest = useRef(figure);
  latest.current = figure;
  const [plot, setPlot] = useState<uPlot>();
  const [cursor, setCursor] = useState<number>();
  const all = pointsOf(history, figure.metric);
  // The default range begins with the first sample, so that a new object fills its chart.
  const skipped = param("range")
    ? 0
    : Math.max(0, Math.min(all.findIndex((it) => it !== null) - 2, all.length - 12));
  const points = all.slice(skipped);
  const timeOf = (index: number) => history.Start + (skipped + index) * history.Step;

  useEffect(() => {
    const element = host.current;
    if (!element) return;
    const made = new uPlot(
      options(element, () => latest.current, setCursor),
      [[], []],
      element,
    );
    const observer = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    setPlot(made);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [isDark.value]);
  useEffect(
    () => plot?.setData([points.map((_, index) => timeOf(index)), points]),
    [plot, history, figure.limit, figure.marks?.[0]?.at],
  );

  const value = cursor === undefined ? newest(points) : points[cursor];
  const peak = Math.max(
    ...history.Series.filter((it) => it.Metric === figure.metric).flatMap((it) => it.Max.map(Number)),
  );
  return (
    <figure class="card chart">
      <figcaption>
        <span class="label">{figure.title}</span>
        <span class="label muted digits">
          {cursor === undefined ? `Peak ${figure.format(peak)}` : exactTime(timeOf(cursor) * 1000)}
        </span>
        <span class="digits">
          <strong>{value == null ? "No data" : figure.format(value)}</strong>
          {!!figure.limit && value != null && <span class="muted"> of {figure.format(figure.limit)}</span>}
        </span>
      </figcaption>
      <div ref={host} role="img" aria-label={`${figure.title} over time`} style={{ height: `${HEIGHT}px` }} />
    </figure>
  );
}

export function Charts({
  by,
  id,
  namespace,
  figures,
}: {
  by: "service" | "node";
  id: string;
  namespace?: string;
  figures: Figure[];
}) {
  const query = useHistory(
    { by, [by]: id, range: RANGES.get(param("range")) ?? 900, points: 360 },
    namespace,
  );
  const missing = query.data?.Missing.map((it) => it.Hostname) ?? [];
  return (
    <Section
      title="Resource use"
      aside={
        <Segments
          label="Time range"
          name="range"
          choices={[...RANGES.keys()].map((it) => [it, it || "15m"])}
        />
      }
    >
      <Loaded query={query}>
        {(history) => {
          const shown = figures.filter(({ metric }) => history.Series.some((it) => it.Metric === metric));
          if (shown.length === 0)
            return (
              <div class="card">
                <Empty icon={ChartLine} text="There are no samples in this time range." command="swarm top" />
              </div>
            );
          return (
            <div class="charts">
              {shown.map((figure) => (
                <Chart key={figure.metric} figure={figure} history={history} />
              ))}
            </div>
          );
        }}
      </Loaded>
      {missing.length > 0 && (
        <p class="label muted">No answer from {some(missing)}: any samples from there are missing.</p>
      )}
    </Section>
  );
}

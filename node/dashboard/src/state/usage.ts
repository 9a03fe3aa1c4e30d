// Resource use: the newest samples and their history. Each hook makes one request for a whole screen.
import { type Call, get } from "../api/client";
import type { History, Usage } from "../api/types";
import { sum } from "../lib/format";
import { useQuery } from "./query";
import { can } from "./session";

export type Points = (number | null)[];

const SAMPLING = { everyMs: 10_000 };
export const SPARKLINES = { range: 600, points: 30 };

export const seesUsage = (namespace?: string) => can("list pods.metrics.k8s.io", namespace);

export function useUsage() {
  return useQuery(seesUsage("*") && "usage", () => get<Usage>("usage", { namespace: "*" }), SAMPLING).data;
}

export function useHistory(query: Call["query"], namespace = "*") {
  const load = () => get<History>("history", { namespace, query });
  return useQuery(seesUsage(namespace) && JSON.stringify([query, namespace]), load, SAMPLING);
}

/** One metric of a service or node, or without `id` the sum of all. A point without any sample stays a gap. */
export function pointsOf(history: History | undefined, metric: string, id?: string): Points {
  const series = history?.Series.filter(
    (it) => it.Metric === metric && (!id || (it.ServiceID ?? it.NodeID) === id),
  );
  if (!history || !series?.length) return [];
  return Array.from({ length: history.Points }, (_, index) => {
    const samples = series.flatMap((it) => it.Mean[index] ?? []);
    return samples.length > 0 ? sum(samples) : null;
  });
}

/** The current value. The very last point may not have its sample yet. */
export const newest = (points: Points) => points.at(-1) ?? points.at(-2) ?? undefined;

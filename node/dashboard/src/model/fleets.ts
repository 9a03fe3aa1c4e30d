// The words and tones for sites and rollouts, and the filter for sites.
import { CirclePause, Clock, Copy, Hand, Unplug } from "lucide-preact";
import type { Api } from "../api/client";
import { siteLink } from "../api/site";
import type { Fleet, Site } from "../api/types";
import { matches } from "../lib/format";
import { can } from "../state/session";
import type { State } from "../ui/status";

/** Those that need attention come first. */
export const SITE_STATES: Record<Site["State"], State> = {
  cloned: { tone: "bad", word: "Cloned", icon: Copy },
  failed: { tone: "bad", word: "Failed" },
  pending: { tone: "warning", word: "Pending", icon: Clock },
  degraded: { tone: "warning", word: "Degraded" },
  offline: { tone: "idle", word: "Offline", icon: Unplug },
  "never-reported": { tone: "idle", word: "Never reported" },
  held: { tone: "idle", word: "Held", icon: Hand },
  updating: { tone: "busy", word: "Updating" },
  healthy: { tone: "good", word: "Healthy" },
};

export const ROLLOUT_STATES: Record<Api["RolloutState"], State> = {
  failed: SITE_STATES.failed,
  silent: { tone: "bad", word: "Went silent", icon: Unplug },
  refused: { tone: "bad", word: "Refused" },
  ahead: { tone: "warning", word: "Ahead" },
  done: { tone: "good", word: "Done" },
  soaking: { tone: "busy", word: "Soaking" },
  applying: { tone: "busy", word: "Applying" },
  downloading: { tone: "busy", word: "Downloading" },
  waiting: { tone: "idle", word: "Waiting", icon: Clock },
  queued: { tone: "idle", word: "Queued" },
  held: SITE_STATES.held,
  offline: SITE_STATES.offline,
  "never-reported": SITE_STATES["never-reported"],
  skipped: { tone: "idle", word: "Skipped" },
};

export const PHASES: Record<Api["FleetPhase"], State> = {
  halted: { tone: "bad", word: "Halted" },
  restored: { tone: "warning", word: "Hub restored" },
  paused: { tone: "warning", word: "Paused", icon: CirclePause },
  rolling: { tone: "busy", word: "Rolling out" },
  complete: { tone: "good", word: "Complete" },
};

export function releaseName({ Kind, Status }: Fleet): string {
  return Kind === "removal" ? "Removal" : `${Kind === "programs" ? "Upgrade" : "Release"} ${Status.Release}`;
}

/** The items of each state that has any, in the order of `states`. */
export function byState<T>(states: Record<string, State>, items: T[], of: (item: T) => string) {
  const groups = Map.groupBy(items, of);
  return Object.entries(states)
    .map(([id, state]) => ({ id, state, members: groups.get(id) ?? [] }))
    .filter((it) => it.members.length > 0);
}

/** The link into a site, if the caller can follow it now. */
export const entrance = (name: string, isOnline: boolean) =>
  isOnline && can("get sites/proxy", "*") ? siteLink(name) : undefined;

/** `region=de`, `region==de` and `region!=de` compare a label. Other words are searched. */
export function siteFilter(filter: string): (site: Site) => boolean {
  const tests = (filter.match(/[^\s,]+/g) ?? []).map((word) => {
    const [, key, sign, value] = /^([^!=]+)(!=|==?)([^=].*)$/.exec(word) ?? [];
    if (key) return (it: Site) => (it.Labels[key] === value) !== (sign === "!=");
    const start = word.replace(/[!=]+$/, "");
    return (it: Site) => matches([it.Name, it.Facts?.Version, ...Object.entries(it.Labels)].join(" "), start);
  });
  return (site) => tests.every((test) => test(site));
}

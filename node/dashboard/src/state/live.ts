// Keeps the cluster's state current: reads it, and reads it again after events. A hidden tab holds no connection.
import { batch, effect, untracked } from "@preact/signals";
import { get, hasCode, lines, messageOf, read, send, token } from "../api/client";
import type { Alert, ClusterEvent, Node, Summary } from "../api/types";
import { coalesce, nodeTime, sleep } from "../lib/timing";
import { isVisible } from "./browser";
import { events, failure, snapshot } from "./cluster";
import { connection, currentAt } from "./connection";
import { invalidate } from "./query";
import { can, checkSession, isSigningIn, rights } from "./session";

/** No event announces a lost quorum, or a grant to a user who cannot see grants. */
const POLL_MS = 4000;
const TIMEOUT_MS = 10_000;
const EVENTS_KEPT = 4096;

async function load(signal: AbortSignal) {
  const call = { namespace: "*", signal: AbortSignal.any([signal, AbortSignal.timeout(TIMEOUT_MS)]) };
  const [summary, nodes, alerts] = await Promise.all([
    read<Summary>("summary", call),
    can("list nodes", "*") ? read<Node[]>("nodes", call) : [],
    can("list alerts", "*") ? get<Alert[]>("alerts", call).catch(messageOf) : [],
  ]);
  signal.throwIfAborted();
  batch(() => {
    const problems =
      typeof alerts === "string"
        ? { alerts: snapshot.value?.alerts ?? [], alertsFailure: alerts }
        : { alerts };
    snapshot.value = { summary, nodes, ...problems };
    failure.value = undefined;
    connection.value = summary.Quorum ? "live" : "no-quorum";
    if (summary.Quorum) currentAt.value = nodeTime();
  });
}

async function followEvents(signal: AbortSignal, changed: () => void) {
  const query = {
    stale: true,
    positions: true,
    since: events.value?.[0]?.Cursor ?? new Date(0).toISOString(),
  };
  const response = await send("GET", "events", { namespace: "*", query, signal });
  for await (const received of lines<ClusterEvent | { Position: number }>(response)) {
    const fresh = received.filter((line) => "Type" in line);
    events.value ??= [];
    if (fresh.length === 0) continue;
    events.value = [...fresh.toReversed(), ...events.value].slice(0, EVENTS_KEPT);
    changed();
    invalidate(fresh);
  }
}

/** Reads the session and the state again, now. */
export let refresh: () => void = () => undefined;

function connect(signal: AbortSignal) {
  let isFollowing = false;
  let mustCheck = true;

  const update = coalesce(async () => {
    try {
      signal.throwIfAborted();
      if (mustCheck) await checkSession();
      mustCheck = false;
      signal.throwIfAborted();
      await load(signal);
      if (!isFollowing && can("watch events", "*")) void follow();
    } catch (error) {
      if (signal.aborted) return;
      failure.value = messageOf(error);
      connection.value = "lost";
    }
  });

  function checkAndUpdate() {
    mustCheck = true;
    update();
  }

  async function follow() {
    isFollowing = true;
    // The stream ends when the node stops or the caller loses a right. The next read tells which.
    const [end] = await Promise.allSettled([followEvents(signal, update), sleep(1000)]);
    if (end.status === "rejected" && hasCode(end.reason, "gone")) {
      events.value = undefined;
      invalidate();
    }
    isFollowing = false;
    checkAndUpdate();
  }

  refresh = checkAndUpdate;
  const timer = setInterval(checkAndUpdate, POLL_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  update();
}

export function stayConnected() {
  token.subscribe(() => {
    snapshot.value = events.value = rights.value = failure.value = undefined;
  });
  effect(() => {
    if (!token.value || !isVisible.value || isSigningIn.value) return undefined;
    const stop = new AbortController();
    untracked(() => connect(stop.signal));
    return () => stop.abort();
  });
}

// The word and the tone for the state of each kind of object. Only a current problem is red.
import { CirclePause, CircleStop, Clock } from "lucide-preact";
import type { Alert, Node, Service, Task } from "../api/types";
import { capital } from "../lib/format";
import { nodesById, problemsByTarget, snapshot } from "../state/cluster";
import type { State, Tone } from "../ui/status";

const PROBLEMS: Record<string, string> = {
  restarts: "Crashing",
  "out-of-memory": "Out of memory",
  "service-down": "Down",
  "service-degraded": "Degraded",
  "update-failed": "Update failed",
  "job-failed": "Failed",
  "disk-usage": "Low disk",
  "disk-filling": "Disk filling",
  "memory-usage": "Low memory",
};

const UPDATES: Record<string, State> = {
  updating: { tone: "busy", word: "Updating" },
  rollback_started: { tone: "busy", word: "Rolling back" },
  canary: { tone: "busy", word: "Canary waits", icon: CirclePause },
  paused: { tone: "warning", word: "Update paused", icon: CirclePause },
  rollback_paused: { tone: "warning", word: "Rollback paused", icon: CirclePause },
};

const RUNNING: State = { tone: "good", word: "Running" };
const STARTING: State = { tone: "busy", word: "Starting" };
const STOPPED: State = { tone: "idle", word: "Stopped", icon: CircleStop };

export const toneOf = (alert: Alert): Tone => (alert.Severity === "critical" ? "bad" : "warning");
export const worstTone = (alerts: Alert[]): Tone =>
  alerts.some((it) => toneOf(it) === "bad") ? "bad" : "warning";
export const isJob = (service: Service) => service.Mode.endsWith("job") && !service.Standalone;
export const isLongRunning = (service: Service) => !service.Mode.endsWith("job");

/** The state of an update that has not ended. */
export const updateState = (service: Service) => UPDATES[service.UpdateStatus?.State ?? ""];

function problemState(id: string): State | undefined {
  const alert = problemsByTarget.value.get(id)?.[0];
  return alert && { tone: toneOf(alert), word: PROBLEMS[alert.Problem.Rule] ?? "Warning" };
}

export function runState(state: string): State {
  if (state === "active") return { tone: "busy", word: "Running" };
  return state === "complete" ? { tone: "good", word: "Complete" } : { ...STOPPED, word: capital(state) };
}

export function serviceState(service: Service): State {
  const unusual = problemState(service.ID) ?? updateState(service);
  if (unusual) return unusual;
  const run = service.RunStatus?.State;
  if (service.Standalone) return run === "active" ? RUNNING : STOPPED;
  if (service.NextRunAt && run !== "active") return { tone: "idle", word: "Scheduled", icon: Clock };
  if (isJob(service)) return runState(run ?? "idle");
  if (service.Desired === 0) return STOPPED;
  return service.Ready < service.Desired ? STARTING : RUNNING;
}

export function taskState(task: Pick<Task, "State" | "Ready" | "Node" | "Service">): State {
  if (task.State === "Complete") return { ...STOPPED, word: "Complete" };
  if (task.State === "Shutdown") return STOPPED;
  if (task.State === "Failed" || task.State === "Rejected") return { tone: "bad", word: task.State };
  const isLost = nodesById.value.get(task.Node ?? "")?.Status.Reachability === "down";
  if (isLost || task.State === "Orphaned") return { tone: "idle", word: "Unreachable" };
  if (task.State === "Pending") return { tone: "warning", word: "Pending", icon: Clock };
  if (task.State === "Running") return task.Ready ? RUNNING : { tone: "warning", word: "Not ready" };
  const rule = problemsByTarget.value.get(task.Service)?.[0]?.Problem.Rule;
  return rule === "restarts" || rule === "out-of-memory" ? { tone: "bad", word: "Restarting" } : STARTING;
}

export function nodeState({ ID, Status, Spec, Quarantine }: Node): State {
  if (Status.Reachability === "down")
    return { tone: Spec.Availability === "drain" && Spec.Role !== "witness" ? "idle" : "bad", word: "Down" };
  if (Status.Reachability === "unknown") return { tone: "warning", word: "No contact" };
  if (Quarantine) return { tone: "bad", word: "Quarantined" };
  if (Spec.Availability === "drain" && Spec.Role !== "witness")
    return snapshot.value?.summary.Tasks.some((it) => it.Node === ID && it.State === "Running")
      ? { tone: "busy", word: "Draining" }
      : { ...STOPPED, word: "Drained" };
  if (Spec.Availability === "pause") return { tone: "idle", word: "Paused", icon: CirclePause };
  return problemState(ID) ?? { tone: "good", word: "Ready" };
}

export function nodeRole(node: Node): string {
  if (node.Spec.Role === "witness") return "Witness";
  if (node.ManagerStatus === "Leader" || node.ManagerStatus === "Standby") return node.ManagerStatus;
  return capital(node.Spec.Role);
}

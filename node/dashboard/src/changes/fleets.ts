// Steers rollouts, and approves sites.
import { Check, Pause, Play, Undo2 } from "lucide-preact";
import { post } from "../api/client";
import type { Fleet, Site } from "../api/types";
import { option, swarm, swarmIn } from "../lib/command";
import { can, rights } from "../state/session";
import { pairs } from "../ui/text";
import { offer } from "./dialog";

function maySteer({ Kind, Namespace }: Fleet): boolean {
  if (Kind === "programs") return !!rights.value?.Admin;
  return can("update fleets/rollout", Namespace) || can("update fleets", Namespace);
}

function plan({ Name, Namespace: namespace }: Fleet, verb: string, effect: string, to = "") {
  return {
    effect,
    command: swarmIn(namespace, "fleet", verb, Name, ...option("--to", to)),
    apply: () => post(`fleets/${Name}/${verb}`, { namespace, query: { to } }),
  };
}

export function pauseOrResume(fleet: Fleet) {
  const { Phase, Release } = fleet.Status;
  if (!maySteer(fleet) || Phase === "complete") return false;
  if (Phase === "rolling") {
    return offer("Pause", Pause, {
      title: `Pause the rollout of ${fleet.Name}`,
      verb: "Pause",
      done: "Rollout paused",
      plan: () =>
        plan(fleet, "pause", `No further site starts release ${Release}. Sites that have started go on.`),
    });
  }
  const what = fleet.Kind === "removal" ? "The removal" : `Release ${Release}`;
  return offer("Resume", Play, {
    title: `Resume the rollout of ${fleet.Name}`,
    verb: "Resume",
    done: "Rollout resumed",
    warning: {
      paused: undefined,
      halted: "This release has failed on some sites, and may fail on the next ones too.",
      restored: "The hub was restored. Sites that are ahead return to the files of this older release.",
    }[Phase],
    plan: () => plan(fleet, "resume", `${what} goes on to the remaining sites, wave by wave.`),
  });
}

export function rollBack(fleet: Fleet, to = fleet.Previous) {
  if (!maySteer(fleet) || !to) return false;
  const effect = `Release ${to} is rolled out again under a new number, in the same waves. For sites that require a signature, use the command with \`--key\`.`;
  return offer("Roll back", Undo2, {
    title: `Roll ${fleet.Name} back to release ${to}`,
    verb: "Roll back",
    done: "Rollback started",
    plan: () => plan(fleet, "rollback", effect, String(to)),
  });
}

export function approve({ Name, State, Labels, Address }: Site) {
  if (State !== "pending" || !can("update sites")) return false;
  return offer("Approve", Check, {
    title: `Approve site ${Name}`,
    verb: "Approve",
    done: "Site approved",
    warning: `Anyone with the token can join under any free name.${Address ? ` This site calls from ${Address}.` : ""}`,
    plan: () => ({
      effect: `${Name} gets the releases and secrets of all fleets that select it. Its labels: ${pairs(Labels).join(", ") || "none"}.`,
      command: swarm("site", "approve", Name),
      apply: () => post(`sites/${Name}/approve`, { body: {} }),
    }),
  });
}

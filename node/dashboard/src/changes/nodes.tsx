// The changes of nodes.
import { ArrowRightFromLine, Pause, Play, Plus, Tag, Trash2 } from "lucide-preact";
import { type Api, post, remove } from "../api/client";
import type { Node } from "../api/types";
import { localSwarm, swarm } from "../lib/command";
import { HOUR } from "../lib/format";
import { nodeReference } from "../model/links";
import { nodeName, nodes } from "../state/cluster";
import { go, link } from "../state/route";
import { can } from "../state/session";
import type { Action } from "../ui/actions";
import { Command, pairs } from "../ui/text";
import { forecast, parsePairs } from "./change";
import { offer } from "./dialog";
import { differences } from "./spec";

/** Whether the remaining voters would be no majority without this node. */
export function holdsQuorum(node: Node): boolean {
  const voters = nodes.value.filter((it) => it.Voter);
  const others = voters.filter((it) => it.ID !== node.ID && it.Status.Reachability === "ready");
  return node.Voter && others.length * 2 <= voters.length;
}

async function update(node: Node, body: Api["NodeUpdate"], options: string[]) {
  return {
    forecast: await forecast("*", { UpdateNode: { Node: node.ID, Update: body } }),
    command: swarm("node", ...options, nodeReference(node)),
    apply: () => post(`nodes/${node.ID}/update`, { body }),
  };
}

const AVAILABILITIES = {
  active: { verb: "Activate", done: "Activated", icon: Play, effect: "The node takes tasks again." },
  drain: {
    verb: "Drain",
    done: "Draining",
    icon: ArrowRightFromLine,
    effect: "The node's tasks move to other nodes, and it takes no new ones.",
  },
  pause: {
    verb: "Pause",
    done: "Paused",
    icon: Pause,
    effect: "The node keeps its tasks, and takes no new ones.",
  },
};

function setAvailability(node: Node, to: Api["Availability"]) {
  const { verb, done, icon, effect } = AVAILABILITIES[to];
  const name = nodeName(node);
  const options = to === "drain" ? ["drain"] : ["update", "--availability", to];
  return offer(verb, icon, {
    title: `${verb} ${name}`,
    verb,
    done: `${done} ${name}`,
    warning:
      to === "drain" && holdsQuorum(node)
        ? "If you then turn this node off, the cluster has no quorum."
        : undefined,
    plan: async () => ({ ...(await update(node, { Availability: to }, options)), effect }),
  });
}

function editLabels(node: Node) {
  // A label with a line break cannot be edited as a line, and stays as it is.
  const value = pairs(node.Spec.Labels)
    .filter((pair) => !/[\r\n]/.test(pair))
    .join("\n");
  return offer("Edit labels", Tag, {
    title: `Labels of ${nodeName(node)}`,
    verb: "Save",
    done: "Labels saved",
    fields: {
      text: { label: "Labels", kind: "lines", value, optional: true, hint: "One KEY=VALUE on each line" },
    },
    plan: async ({ text }) => {
      const [before, after] = [parsePairs(value), parsePairs(text)];
      const LabelsAdd = Object.fromEntries(Object.entries(after).filter(([key, it]) => before[key] !== it));
      const LabelsRemove = Object.keys(before).filter((key) => !Object.hasOwn(after, key));
      const options = [
        ...pairs(LabelsAdd).flatMap((it) => ["--label-add", it]),
        ...LabelsRemove.flatMap((it) => ["--label-rm", it]),
      ];
      return {
        ...(await update(node, { LabelsAdd, LabelsRemove }, ["update", ...options])),
        differences: differences(before, after),
      };
    },
  });
}

function removal(node: Node) {
  const name = nodeName(node);
  return offer("Remove", Trash2, {
    title: `Remove ${name}`,
    verb: "Remove",
    done: `Removed ${name}`,
    danger: true,
    typedName: nodeReference(node),
    plan: () => ({
      effect: "The node leaves the cluster for good. The data of its volumes count as lost.",
      command: swarm("node", "rm", nodeReference(node)),
      apply: () => {
        go(link(["nodes"]));
        return remove(`nodes/${node.ID}`);
      },
    }),
  });
}

export function nodeActions(node: Node): Action[] {
  if (!can("update nodes")) return [];
  const others = (["active", "drain", "pause"] as const).filter((it) => it !== node.Spec.Availability);
  return [
    ...others.map((to) => node.Spec.Role !== "witness" && setAvailability(node, to)),
    can("delete nodes") && editLabels(node),
    can("delete nodes") && node.Status.Reachability === "down" && removal(node),
  ].filter((action) => action !== false);
}

export const addNode = () =>
  can("create jointokens") &&
  offer("Add node", Plus, {
    title: "Add a node",
    verb: "Create join command",
    done: "Run this on the new machine",
    fields: {
      role: {
        label: "Role",
        choices: [
          ["worker", "Worker: runs tasks"],
          ["manager", "Manager: also votes and holds the keys"],
          ["witness", "Witness: the third vote of two managers"],
        ],
      },
    },
    plan: ({ role }) => {
      let join = "";
      return {
        effect: `A token is created with which one ${role} can join within an hour.`,
        command: swarm("join-token", role, "--ttl", "1h", "--uses", "1"),
        apply: async () => {
          const { Token, Addresses } = await post<Api["TokenAnswer"]>("tokens", {
            body: { Role: role, TtlMs: HOUR, Uses: 1 },
          });
          join = localSwarm("join", "--token", Token, ...Addresses.slice(0, 1));
        },
        result: () => <Command text={join} />,
      };
    },
  });

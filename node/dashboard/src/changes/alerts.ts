// The changes of silences and alert channels.
import { Bell, BellOff, Plus, Send, Trash2 } from "lucide-preact";
import { post, remove } from "../api/client";
import type { Channel, Silence, Target } from "../api/types";
import { option, swarmIn } from "../lib/command";
import { HOUR } from "../lib/format";
import { nodeReference } from "../model/links";
import { nodesById, servicesById, targetId } from "../state/cluster";
import { can, tenantFor } from "../state/session";
import { offer } from "./dialog";

/** How requests and commands name a target; nothing if it is gone, or the caller may not silence it. */
function scopeOf(target: Target) {
  const [service, node] = [servicesById.value.get(targetId(target)), nodesById.value.get(targetId(target))];
  const namespace = service?.Namespace;
  if (!can("update alerts", namespace) || (target !== "Cluster" && !service && !node)) return undefined;
  const words = service ? ["--service", service.Name] : node ? ["--node", nodeReference(node)] : ["--all"];
  return {
    name: service?.Name ?? node?.Description.Hostname ?? "the whole cluster",
    command: (...more: string[]) => swarmIn(namespace, "alert", "silence", ...words, ...more),
    send: (body: object) =>
      post("alerts/silences", { namespace, body: { Service: service?.ID, Node: node?.ID, ...body } }),
  };
}

export function silence(target: Target, label = "Silence") {
  const scope = scopeOf(target);
  return (
    scope &&
    offer(label, BellOff, {
      title: `Silence ${scope.name}`,
      verb: "Silence",
      done: `Silenced ${scope.name}`,
      fields: {
        hours: {
          label: "Duration",
          half: true,
          choices: [
            ["2", "2 hours"],
            ["8", "8 hours"],
            ["24", "1 day"],
            ["168", "1 week"],
          ],
        },
        comment: { label: "Comment", half: true, optional: true, placeholder: "Optional" },
      },
      plan: ({ hours, comment }) => ({
        effect: `No messages are sent about ${scope.name}. The dashboard still shows the problems.`,
        command: scope.command("--for", `${hours}h`, ...option("--comment", comment)),
        apply: () => scope.send({ DurationMs: Number(hours) * HOUR, Comment: comment }),
      }),
    })
  );
}

export function endSilence({ Silence: { Target, Rule } }: Silence) {
  const scope = scopeOf(Target);
  return (
    scope &&
    offer("End", Bell, {
      title: `End the silence of ${scope.name}`,
      verb: "End silence",
      done: "Silence ended",
      plan: () => ({
        effect: `Messages about ${scope.name} are sent again.`,
        command: scope.command(...option("--rule", Rule ?? ""), "--end"),
        apply: () => scope.send({ Rule, DurationMs: 0 }),
      }),
    })
  );
}

const isMail = ({ kind }: Record<string, string>) => kind === "email";

const mayChannel = (verb: string, tenant?: string) =>
  can(`${verb} alertchannels${tenant ? "/tenant" : ""}`, tenant);
/** Any namespace that is no tenant selects the cluster's channels. */
export const channelsOf = (tenant?: string) => ({ namespace: tenant ?? "default" });

export const addChannel = (tenant = tenantFor("alertchannels")) =>
  mayChannel("create", tenant) &&
  offer("Add channel", Plus, {
    title: "Add a channel",
    verb: "Add channel",
    done: "Channel added",
    fields: {
      name: { label: "Name", half: true, placeholder: "phone" },
      kind: {
        label: "Kind",
        half: true,
        choices: [
          ["ntfy", "ntfy"],
          ["slack", "Slack or Discord"],
          ["teams", "Teams"],
          ["webhook", "Webhook"],
          ["email", "E-mail"],
          ["heartbeat", "Heartbeat"],
        ],
      },
      url: {
        label: "URL",
        placeholder: "https://ntfy.example/site7",
        hint: "Stored as a secret, and never shown again",
      },
      from: { label: "From", half: true, shownIf: isMail },
      to: { label: "To", half: true, shownIf: isMail },
    },
    plan: ({ name, kind, url, from, to }) => {
      const [From, To] = isMail({ kind }) ? [from, to.split(/[\s,]+/).filter(Boolean)] : ["", []];
      return {
        effect:
          kind === "heartbeat"
            ? "The cluster calls this URL every minute."
            : `Alerts${tenant ? ` of the tenant ${tenant}` : ""} are sent to this channel from now on.`,
        command: swarmIn(
          tenant,
          "alert",
          "channel",
          "add",
          name,
          kind,
          url,
          ...option("--from", From),
          ...To.flatMap((it) => ["--to", it]),
        ),
        apply: () =>
          post("alerts/channels", {
            ...channelsOf(tenant),
            body: { Name: name, Kind: kind, URL: url, From, To },
          }),
      };
    },
  });

export const testChannel = ({ Name, Host }: Channel, tenant?: string) =>
  mayChannel("update", tenant) &&
  offer("Test", Send, {
    title: `Test ${Name}`,
    verb: "Send test",
    done: "Test message delivered",
    plan: () => ({
      effect: `One test message is sent to ${Host}.`,
      command: swarmIn(tenant, "alert", "channel", "test", Name),
      apply: () => post(`alerts/channels/${encodeURIComponent(Name)}/test`, channelsOf(tenant)),
    }),
  });

export const removeChannel = ({ Name }: Channel, tenant?: string) =>
  mayChannel("delete", tenant) &&
  offer("Remove", Trash2, {
    title: `Remove the channel ${Name}`,
    verb: "Remove",
    done: `Removed ${Name}`,
    danger: true,
    plan: () => ({
      effect: "The channel gets no further messages.",
      command: swarmIn(tenant, "alert", "channel", "rm", Name),
      apply: () => remove(`alerts/channels/${encodeURIComponent(Name)}`, channelsOf(tenant)),
    }),
  });

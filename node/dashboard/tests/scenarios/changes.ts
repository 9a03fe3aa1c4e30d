// Each change is made twice: with the dialog's button, and with the command that the dialog shows.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { local } from "../harness/cluster";
import { DESKTOP, PHONE, type Tab } from "../harness/tab";
import { until } from "../harness/wait";
import { received, RECEIVER } from "../site/receiver";
import { CREATE, TOOLS } from "../site/site";

interface Change {
  /** A script that makes the change possible. */
  prepare?: string;
  view: string;
  /** The buttons that open the dialog. */
  buttons: string[];
  fields?: Record<string, string | ((old: string) => string)>;
  /** A script that fails before the change, and succeeds after it. */
  proof: string;
  undo?: string;
}

function serviceChanges(name: string): Record<string, Change> {
  const create = (options = "") => `${CREATE} --name ${name} ${options} ${TOOLS} worker`;
  const updated = (options: string) =>
    `${create(options)}; swarm service update -d --image redis:7.4 ${name}`;
  const has = (field: string, text: string) =>
    `swarm service inspect --format '{{json .${field}}}' ${name} | grep '${text}'`;
  const service = { prepare: create(), view: `services/default/${name}` };
  const slowly = updated("--replicas 2 --update-delay 1h");
  return {
    scale: { ...service, buttons: ["Scale"], fields: { Replicas: "3" }, proof: has("Spec.Mode", "3") },
    restart: { ...service, buttons: ["Restart"], proof: has("Spec.TaskTemplate.ForceUpdate", "1") },
    image: {
      ...service,
      buttons: ["More actions", "Change image"],
      fields: { Image: "redis:7.4" },
      proof: has("Spec", "redis:7.4"),
    },
    spec: {
      ...service,
      view: `${service.view}/spec`,
      buttons: ["Edit spec"],
      fields: { Spec: (old) => old.replace('"Env": {', '$&"NOTE": "it\'s $HOME"') },
      proof: has("Spec", "it.s $HOME"),
    },
    rollback: {
      ...service,
      prepare: updated(""),
      view: `${service.view}/history`,
      buttons: ["Roll back"],
      proof: has("Spec", TOOLS),
    },
    pause: {
      ...service,
      prepare: slowly,
      buttons: ["Pause update"],
      proof: has("UpdateStatus.State", "paused"),
    },
    promote: {
      ...service,
      prepare: updated("--replicas 2 --canary 1"),
      buttons: ["Promote"],
      proof: has("UpdateStatus.State", "completed"),
    },
    run: {
      ...service,
      prepare: `swarm service create -l addition --name ${name} --mode replicated-job --schedule '0 0 29 2 *' ${TOOLS} backup`,
      buttons: ["Run now"],
      proof: has("RunStatus", "complete"),
    },
    remove: {
      ...service,
      buttons: ["More actions", "Remove"],
      fields: { [`Type ${name} to confirm`]: name },
      proof: `! swarm service inspect ${name}`,
    },
  };
}

function otherChanges(name: string): Record<string, Change> {
  const token = `swarm access-token create --for user:${name}`;
  const removal = { buttons: [`Remove ${name}`], fields: { [`Type ${name} to confirm`]: name } };
  return {
    volume: {
      ...removal,
      prepare: `swarm volume create ${name}`,
      view: "volumes",
      proof: `! swarm volume inspect ${name}`,
    },
    secret: {
      ...removal,
      prepare: `echo x | swarm -n marketing secret create ${name} -`,
      view: "resources/secrets",
      proof: `! swarm -n marketing secret inspect ${name}`,
    },
    labels: {
      view: "nodes",
      buttons: ["Actions for rack-3", "Edit labels"],
      fields: { Labels: `${name}=it's $HOME` },
      proof: `swarm node inspect rack-3 | grep '${name}.*it.s $HOME'`,
    },
    drain: {
      view: "nodes/rack-3",
      buttons: ["Drain"],
      proof: "swarm node ls | grep -i drain",
      undo: "swarm node update --availability active rack-3",
    },
    silence: {
      view: "",
      buttons: ["Silence shop_payments"],
      fields: { Comment: name },
      proof: `swarm alert ls | grep -i 'payments' | grep -i silenced`,
      undo: "swarm alert silence --service shop_payments --end",
    },
    channel: {
      view: "activity/channels",
      buttons: ["Add channel"],
      fields: { Name: name, URL: `${RECEIVER}/topic?a=1&b=2` },
      proof: `swarm alert channel ls | grep ${name}`,
    },
    token: {
      view: "access/tokens",
      buttons: ["Create token"],
      fields: { Description: name },
      proof: `swarm access-token ls | grep ${name}`,
    },
    revoke: {
      prepare: token,
      view: "access/tokens",
      buttons: [`Revoke token of user:${name}`],
      proof: `! swarm access-token ls | grep ${name}`,
    },
    grant: {
      prepare: token,
      view: "access/grants",
      buttons: ["Add grant"],
      fields: { Subject: `user:${name}` },
      proof: `swarm grant ls | grep ${name}`,
    },
    user: {
      prepare: token,
      view: "access/users",
      buttons: [`Remove user:${name}`],
      proof: `! swarm user ls | grep ${name}`,
    },
    tenant: {
      view: "access/namespaces",
      buttons: ["Create tenant"],
      fields: { Name: name, "CPU (cores)": "1.5" },
      proof: `swarm namespace ls | grep '${name}.*1\\.5'`,
    },
    quota: {
      prepare: `swarm namespace create ${name}`,
      view: "access/namespaces",
      buttons: [`Edit quota ${name}`],
      fields: { "Memory (GiB)": "0.5" },
      proof: `swarm namespace ls | grep '${name}.*512'`,
    },
  };
}

const changesOf = (name: string) => ({ ...serviceChanges(name), ...otherChanges(name) });

async function make(tab: Tab, kind: string, way: "button" | "command"): Promise<void> {
  const {
    prepare = "",
    view,
    buttons,
    fields = {},
    proof,
    undo = "",
  } = changesOf(`${kind}-by-${way}`)[kind] ?? assert.fail();
  const submit = tab.dialog.getByRole("button").last();
  await local.run(prepare);
  await tab.open(view);
  for (const button of buttons) await tab.click(button);
  for (const [label, value] of Object.entries(fields)) {
    await tab.settle();
    if (label.endsWith("to confirm")) assert.ok(await submit.isDisabled());
    await tab
      .field(label)
      .fill(typeof value === "string" ? value : value(await tab.field(label).inputValue()));
  }
  await until("the plan is shown", () => submit.isEnabled());
  await assert.rejects(local.run(proof), "a plan changes nothing");
  if (way === "button") {
    await tab.check(`change-${kind}`, [DESKTOP, PHONE]);
    await submit.click();
    await tab.button("Cancel").waitFor({ state: "hidden" });
  } else {
    await local.run((await tab.dialog.locator(".command code").textContent()) ?? "");
  }
  await until(`the ${way} has had its effect`, () => local.run(proof).then(() => true));
  await tab.page.keyboard.press("Escape");
  await local.run(undo);
}

export const changes: Scenario[] = [
  ...Object.keys(changesOf("")).map((kind) => ({
    name: `the change "${kind}" works by its button and by its command`,
    core: kind === "image",
    async run(tab: Tab) {
      await make(tab, kind, "button");
      await make(tab, kind, "command");
    },
  })),
  {
    name: "a heartbeat that arrives counts as delivering",
    async run(tab) {
      await local.run(`swarm alert channel add pulse heartbeat ${RECEIVER}/pulse`);
      await until("the heartbeat has arrived", () => received.has("/pulse"));
      await tab.open("activity/channels");
      await tab.sees("Delivering", tab.row("pulse"));
      await tab.check("heartbeat");
      await local.run("swarm alert channel rm pulse");
    },
  },
  {
    name: "the export and the import on the page of a volume work while it is in use",
    role: "editor",
    async run(tab) {
      await tab.open("volumes/research/notebook-data");
      const section = tab.page.getByRole("region", { name: "Export and import" });
      await local.run((await section.locator("code").allTextContents()).join("\n"));
      await tab.check("volume-export");
      await local.run("swarm -n research volume rm notebook-data-copy");
    },
  },
  {
    name: "the test button of a channel sends a message",
    async run(tab) {
      await local.run(
        `swarm alert silence --all --for 1h; swarm alert channel add pager webhook ${RECEIVER}/pager`,
      );
      await tab.open("activity/channels");
      await tab.click("Test", tab.row("pager"));
      received.clear();
      await tab.click("Send test");
      await tab.dialog.waitFor({ state: "hidden" });
      assert.ok(received.has("/pager"));
      await local.run("swarm alert silence --all --end");
    },
  },
];

// The forms of secrets and configs.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { local } from "../harness/cluster";
import type { Tab } from "../harness/tab";
import { until } from "../harness/wait";
import { CREATE } from "../site/site";

const stored = (name: string) =>
  local.api<{ Spec: { Data: string; Labels: object } }>(`/v1/configs/${name}`).then((it) => it.Spec);

async function submit(tab: Tab, verb: string): Promise<void> {
  await tab.click(verb, tab.dialog);
  await tab.button("Cancel").waitFor({ state: "hidden" });
  await tab.page.keyboard.press("Escape");
}

async function upload(tab: Tab, buffer: Buffer): Promise<void> {
  await tab.field("Source").selectOption("file");
  await tab.field("File").setInputFiles({ name: "logo.bin", mimeType: "application/octet-stream", buffer });
}

export const contents: Scenario[] = [
  {
    name: "a tenant creates and changes a secret, and its task gets the exact content",
    role: "tenant",
    async run(tab) {
      const reads = (text: string) =>
        until(`the task reads ${text}`, async () =>
          (await local.run("swarm -n marketing service logs reader")).includes(`[${text}]`),
        );
      await tab.open("resources/secrets");
      await tab.click("Create secret");
      await tab.field("Name").fill("mail-key");
      await tab.field("Content").fill(" it's é");
      await tab.sees("swarm -n marketing secret create mail-key ./content.txt");
      await tab.check("secret-create");
      await submit(tab, "Create");
      await local.run(
        `${CREATE} -n marketing --name reader --secret mail-key --on-change restart registry.example/marketing:1 \\
          sh -c 'echo "[$(cat /run/secrets/mail-key)]"; exec worker'`,
      );
      await reads(" it's é");

      await tab.sees("reader", tab.row("mail-key"));
      await tab.click("Edit mail-key");
      assert.equal(await tab.field("Content").inputValue(), "");
      await tab.field("Content").fill("second");
      await tab.sees("used by reader");
      await tab.check("secret-edit");
      await submit(tab, "Save");
      await reads("second");
      await local.run("swarm -n marketing service rm -d reader");
    },
  },
  {
    name: "a config keeps the bytes of a file, also when its labels change",
    async run(tab) {
      const bytes = Buffer.from([0, 255, 13, 10, 200]);
      await tab.open("resources/configs");
      await tab.click("Create config");
      await tab.field("Name").fill("logo");
      await upload(tab, Buffer.alloc(3 << 20));
      await tab.sees("too large");
      await upload(tab, bytes);
      await tab.sees("with 5 B");
      await tab.check("config-upload");
      await submit(tab, "Create");
      await tab.click("Edit logo");
      await tab.field("Labels").fill("team=web");
      await submit(tab, "Save");
      const { Data, Labels } = await stored("logo");
      assert.deepEqual([Data, Labels], [bytes.toString("base64"), { team: "web" }]);
    },
  },
  {
    name: "an edit of a config overwrites no change of someone else",
    async run(tab) {
      await local.run("echo first | swarm config create motd -");
      await tab.open("resources/configs");
      await tab.click("Edit motd");
      assert.equal(await tab.field("Content").inputValue(), "first\n");
      await tab.field("Content").fill("mine");
      await tab.sees("swarm config update motd ./content.txt");
      await tab.check("config-edit");
      await local.run("printf theirs | swarm config update motd -");
      tab.failingRequests = /status of 409/;
      await tab.click("Save", tab.dialog);
      await tab.sees("Someone else has changed");
      assert.equal(atob((await stored("motd")).Data), "theirs");
    },
  },
  {
    name: "an operator is offered no change of configs",
    role: "operator",
    async run(tab) {
      await tab.open("resources/configs");
      await tab.sees("shop_nginx");
      assert.equal(await tab.page.getByRole("button", { name: /^(Create|Edit|Remove)/ }).count(), 0);
    },
  },
];

// Backups, restores and moves of volumes, checked by the files that the task reads.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { local } from "../harness/cluster";
import { DESKTOP, PHONE, type Tab } from "../harness/tab";
import { until } from "../harness/wait";
import { type Role, addService } from "../site/site";

const inTask = (script: string) => local.run('swarm exec ledger sh -c "$1"', script);
const write = (text: string) => inTask(`echo ${text} >/data/file; echo ${text} >/journal/file`);
const files = () => inTask("echo $(cat /data/file /journal/file)");
const shownText = async (tab: Tab) => (await tab.dialog.locator(".command code").textContent()) ?? "";
const holderOf = async (name: string) =>
  (await local.api<{ Status: { Nodes: { Hostname: string }[] } }>(`/v1/volumes/${name}`)).Status.Nodes.map(
    (it) => it.Hostname,
  ).join();

async function choose(tab: Tab, action: string): Promise<void> {
  await tab.click("More actions");
  await tab.click(action);
}

async function complete(tab: Tab, verb: string): Promise<void> {
  await tab.click(verb, tab.dialog);
  await tab.sees("is complete.", tab.dialog);
  await tab.click("Done");
}

async function schedule(tab: Tab, target: string): Promise<void> {
  await tab.click("Schedule backups");
  await tab.field("Target").fill(target);
  await tab.sees(`--backup-to ${target}`, tab.dialog);
  await tab.check("volume-schedule");
  const command = await shownText(tab);
  await tab.click("Save");
  await tab.sees("Keep the password", tab.dialog);
  const password = await shownText(tab);
  await tab.click("Done");
  await local.run(command.replace("books", "journal"));
  await tab.row("Backup").waitFor();
  await tab.page.getByText("None yet").waitFor({ state: "hidden" });
  // After the first backup, the node accepts only the password that it has stored.
  const confirm = (Password: string) => local.api("/v1/volumes/books/backup/policy", { Password });
  await assert.rejects(confirm("another"));
  await confirm(password);

  await choose(tab, "Schedule backups");
  await tab.field("Keep").fill("last=9");
  const [request] = await Promise.all([
    tab.page.waitForRequest((it) => it.method() === "POST" && it.url().endsWith("/policy")),
    tab.click("Save"),
  ]);
  assert.deepEqual(request.postDataJSON(), { Keep: "last=9" });
  await tab.dialog.waitFor({ state: "hidden" });
}

async function restore(tab: Tab): Promise<void> {
  await choose(tab, "Restore");
  await tab.field("Restore into").selectOption("new");
  await tab.field("Name of the new volume").fill("audit");
  await complete(tab, "Restore");
  assert.equal(await local.run("swarm volume export audit | tar -xO"), "saved");
  assert.equal(await files(), "damaged damaged");

  await tab.click(/^Restore \w+/, tab.row("Backup"));
  await tab.sees("volume restore books journal --from", tab.dialog);
  await tab.check("volume-restore");
  const command = await shownText(tab);
  await complete(tab, "Restore");
  assert.equal(await files(), "saved saved");
  await write("damaged");
  await local.run(command);
  assert.equal(await files(), "saved saved");
}

async function move(tab: Tab, to: string): Promise<void> {
  await write("latest");
  await tab.page.keyboard.press("Control+k");
  await tab.dialog.getByRole("combobox").fill("Move books");
  await tab.sees("Move books", tab.dialog.getByRole("option"));
  await tab.page.keyboard.press("Enter");
  await tab.field("To node").selectOption(to);
  await tab.sees(`books, journal to ${to} copies the files, and then restarts ledger.1`, tab.dialog);
  await tab.settle();
  await tab.check("volume-move");
  assert.notEqual(await holderOf("books"), to, "a plan changes nothing");
  await complete(tab, "Move");
  assert.deepEqual(
    [await holderOf("books"), await holderOf("journal"), await files()],
    [to, to, "latest latest"],
  );
}

const OFFERS: [Role, string[]][] = [
  ["viewer", []],
  ["operator", ["Move"]],
  ["editor", ["Restore", "Move"]],
];

export const volumes: Scenario[] = [
  {
    name: "volumes are scheduled, backed up, restored and moved with their files",
    core: true,
    async run(tab) {
      await addService("ledger", "-v books:/data -v journal:/journal");
      await write("first");
      const home = await until("the volume has data", () => holderOf("books"));
      const [target = "", next = ""] = ["rack-1", "rack-2", "rack-3"].filter((it) => it !== home);
      await tab.open("volumes/default/books");
      await schedule(tab, target);

      await write("saved");
      await tab.click("Back up");
      await tab.click("Back up", tab.dialog);
      await tab.sees("Backed up books");
      await write("damaged");
      await restore(tab);
      await move(tab, next);
      await tab.settle();
      await tab.check("volume-copies", [DESKTOP, PHONE]);
      await local.run("for name in books journal; do swarm volume update $name --backup-off; done");
    },
  },
  {
    name: "volumes show refused settings and a failed backup, and backups can be turned off",
    async run(tab) {
      tab.failingRequests = /status of 400.*\/backup\/policy/;
      await addService("archive", "-v letters:/data");
      await tab.open("volumes/default/letters");
      await tab.click("Schedule backups");
      await tab.field("Target").fill("rack-2");
      await tab.field("Time zone").fill("Nowhere");
      await tab.field("Command before each backup").fill("exit 3");
      await tab.click("Save");
      await tab.sees(/^the time zone does not exist/, tab.dialog);
      await tab.field("Time zone").fill("");
      await tab.click("Save");
      await tab.click("Done");
      await tab.sees("The last backup had a problem");
      await tab.check("volume-problem", [DESKTOP]);
      await choose(tab, "Turn off backups");
      await tab.field("Type letters to confirm").fill("letters");
      await tab.click("Turn off");
      await tab.click("Done");
      await tab.sees(/^No backup$/);
    },
  },
  {
    name: "a tenant restores a snapshot of one of its volumes into a new one",
    role: "tenant",
    async run(tab) {
      await local.run(`swarm -n marketing volume create drafts
        echo draft >draft; tar -cf draft.tar draft
        swarm -n marketing volume import drafts draft.tar
        swarm -n marketing volume snapshot --name monday drafts`);
      await tab.open("volumes/marketing/drafts");
      await tab.click("Restore monday");
      await tab.field("Restore into").selectOption("new");
      await tab.field("Name of the new volume").fill("old-drafts");
      await complete(tab, "Restore");
      assert.equal(await local.run("swarm -n marketing volume export old-drafts | tar -xO"), "draft");
    },
  },
  {
    name: "a mirrored volume shows its copies, and why it cannot fail over",
    role: "admin",
    async run(tab) {
      await local.run(`swarm volume create --copies 2 --size 32m invoices
        echo paid >invoice; tar -cf invoice.tar invoice; swarm volume import invoices invoice.tar`);
      await tab.open("volumes/default/invoices");
      await tab.sees(/^32 MiB on \S+ \(primary\), \S+ \(current\)$/);
      const bound = `--constraint node.hostname==${await holderOf("invoices")}`;
      await addService("billing", `${bound} -v invoices:/data`);
      await tab.sees(/^It cannot fail over, because the constraints of billing exclude/);
      await tab.check("volume-mirrored");
      await local.run("swarm service rm billing; swarm volume rm invoices");
    },
  },
  ...OFFERS.map(([role, actions]) => ({
    name: `volumes offer the role ${role} only its actions`,
    role,
    async run(tab: Tab) {
      await tab.open("volumes/default/shop_orders");
      await tab.sees("No backup or snapshot");
      if (await tab.button("More actions").isVisible()) await tab.click("More actions");
      assert.deepEqual((await tab.page.locator(".header button").allTextContents()).filter(Boolean), actions);
    },
  })),
];

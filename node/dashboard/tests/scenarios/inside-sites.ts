// The other screens for a site, through its hub.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { DESKTOP, PHONE, type Tab } from "../harness/tab";
import { berlin, startHub } from "../site/hub";
import { download } from "./client-files";

const SCREENS = [
  "",
  "services",
  "logs",
  "nodes",
  "volumes",
  "resources",
  "resources/images",
  "kubernetes",
  "activity",
  "activity/alerts",
  "access",
  "deploy",
];

async function enter(tab: Tab, site: string, view = ""): Promise<void> {
  await tab.page.goto(`${tab.origin}/?site=${site}#/${view}`);
  await tab.settle();
  await tab.sees(site, tab.page.getByRole("navigation", { name: "Site" }));
}

export const insideSites: Scenario[] = [
  {
    name: "fleet: one click enters a site, where logs, changes and shells work",
    async run(tab) {
      await startHub();
      await tab.open("fleet");
      await tab.page.getByRole("link", { name: "berlin-7" }).click();
      await tab.sees("1 of 1 node ready");
      await tab.settle();
      assert.match(await tab.page.title(), /berlin-7/);
      await tab.check("site-overview");
      await enter(tab, "berlin-7", "services/default/pos_till/logs");
      await tab.sees("processed", tab.page.getByRole("log"));
      await tab.check("site-logs", [DESKTOP, PHONE]);

      await enter(tab, "berlin-7", "activity/silences");
      await tab.click("Silence all");
      await tab.sees("On site berlin-7", tab.dialog);
      await tab.sees("swarm --site berlin-7 alert silence --all", tab.dialog);
      await tab.check("site-dialog", [DESKTOP, PHONE]);
      await tab.click("Silence", tab.dialog);
      await tab.row("Whole cluster").waitFor();
      assert.match(await berlin.run("swarm alert silence"), /\(all\)/);

      await enter(tab, "berlin-7", "services/default/pos_till");
      await tab.follow(() => tab.page.getByRole("link", { name: "Shell", exact: true }).click());
      await tab.sees("Site berlin-7");
      await tab.sees("Connected");
      await tab.page.keyboard.type("echo $((6 * 7))th\n");
      await tab.sees("42th");
      await tab.check("site-shell", [PHONE]);
    },
  },
  {
    name: "fleet: the downloads of a site reach it through its hub",
    async run(tab) {
      await startHub();
      await enter(tab, "berlin-7", "access/tokens");
      for (const noun of ["kubeconfig", "Docker context"])
        assert.match((await download(tab, noun)).output, /pos.till/);
    },
  },
  ...(["admin", "viewer"] as const).map((role) => ({
    name: `fleet: no screen asks a site for more than it allows the ${role}`,
    role,
    async run(tab: Tab) {
      await startHub();
      for (const site of ["berlin-7", "lyon-2"]) {
        for (const view of [...SCREENS, `nodes/${site}`]) await enter(tab, site, view);
        await enter(tab, site, "services");
        await tab.row("till").waitFor();
      }
      await tab.page.getByRole("link", { name: "Back to the fleet" }).click();
      await tab.sees("Rollouts");
    },
  })),
  {
    name: "fleet: a site that is offline or answers wrongly affects nothing on the hub",
    async run(tab) {
      await startHub();
      tab.failingRequests = /\/sites\//;
      await enter(tab, "ferry-north-sea-passage-14");
      await tab.sees("offline", tab.page.getByRole("alert"));
      await tab.check("site-offline", [PHONE]);

      const answer = (path: string, json: unknown, status = 200) =>
        tab.page.route(`**/sites/berlin-7/v1/${path}*`, (route) => route.fulfill({ json, status }));
      const problem = {
        Rule: "doctor",
        Target: "Cluster",
        Name: "",
        Summary: "Planted",
        Cause: "",
        NextStep: "",
      };
      const alert = (Command: string) => ({
        ID: Command,
        State: "firing",
        Severity: "warning",
        Problem: { ...problem, Command },
      });
      await answer("alerts", ["swarm top", "swarm top; echo planted"].map(alert));
      await enter(tab, "berlin-7");
      assert.deepEqual(await tab.page.locator(".problem .command").allTextContents(), [
        "swarm --site berlin-7 top",
      ]);

      const summary = await berlin.api<{ Services: object[] }>("/v1/summary");
      const Services = summary.Services.map((it) => ({ ...it, ID: "../../../../v1/cluster?" }));
      await answer("summary", { ...summary, Services });
      await enter(tab, "berlin-7", "services/default/pos_till/spec");
      await tab.sees("the request was not sent");

      await answer("summary", {}, 401);
      await tab.sees("status 401");
      await answer("summary", summary);
      await answer("rights", { Cluster: 1, Namespaces: 2, Subject: 3 });
      await tab.sees("The site's answers cannot be shown");
      await tab.page.getByRole("link", { name: "Back to the fleet" }).click();
      await tab.sees("Rollouts");
    },
  },
];

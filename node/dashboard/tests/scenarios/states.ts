// The states of a view without its data: empty, loading, no match and error. outages.ts has the stale state.

import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import type { Scenario } from "../harness/browser";
import { DESKTOP, PHONE } from "../harness/tab";
import { until } from "../harness/wait";
import { addService } from "../site/site";
import { VIEWS } from "../site/views";

const EMPTY = [
  "overview",
  "services",
  "logs-all",
  "node",
  "volumes",
  "configs",
  "secrets",
  "images",
  "silences",
  "channels",
  "sinks",
];
/** The path of the request that fills each view. */
const SOURCES: Record<string, string> = {
  overview: "summary",
  logs: "logs",
  node: "tasks",
  volumes: "volumes",
  users: "accounts",
  "service-charts": "history",
  "service-history": "services/\\w+/history",
  "node-doctor": "doctor",
  images: "images",
  channels: "alerts/channels",
  namespaces: "namespaces",
  audit: "audit",
};

export const newCluster: Scenario[] = [
  {
    name: "the empty views of a new cluster offer a command to copy",
    async run(tab) {
      await tab.page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
      for (const [name, path] of VIEWS.filter(([name]) => EMPTY.includes(name))) {
        await tab.open(path);
        await tab.check(`empty-${name}`, [DESKTOP, PHONE]);
        const empty = tab.page.locator(".empty");
        await tab.click("Copy", empty);
        const command = await empty.locator("code").innerText();
        await until(
          "the command is copied",
          async () => (await tab.page.evaluate(() => navigator.clipboard.readText())) === command,
        );
      }
    },
  },
];

export const states: Scenario[] = [
  {
    name: "a view shows a skeleton, then the API's error, and recovers with Retry",
    async run(tab) {
      tab.failingRequests = /status of 503/;
      for (const [name, path, text] of VIEWS) {
        if (!SOURCES[name]) continue;
        const source = new RegExp(`/v1/${SOURCES[name]}(\\?|$)`);
        const gate = new EventEmitter();
        const opened = once(gate, "open");
        // The failures last until the click, so that a periodic reload cannot take the button away.
        await tab.page.route(source, async (route) => {
          await opened;
          if (await tab.page.evaluate(() => document.body.dataset.clicked)) await route.continue();
          else
            await route.fulfill({
              status: 503,
              json: { Code: "unavailable", Message: "the daemon is stopping" },
            });
        });
        await tab.page.goto(`${tab.origin}/#/${path}`);
        await tab.page.evaluate(() => {
          delete document.body.dataset.clicked;
          addEventListener("click", () => (document.body.dataset.clicked = "yes"), { once: true });
        });
        await tab.page.getByRole("status", { name: "Loading" }).first().waitFor();
        await tab.check(`loading-${name}`, [DESKTOP, PHONE]);
        gate.emit("open");
        await tab.sees("the daemon is stopping", tab.page.getByRole("alert"));
        await tab.check(`error-${name}`, [DESKTOP, PHONE]);
        await tab.click("Retry");
        await tab.sees(text, tab.page.getByRole("main"));
        await tab.settle();
        await tab.page.unroute(source);
      }
    },
  },
  {
    name: "each filter is kept in the URL, and can be cleared if nothing matches",
    async run(tab) {
      const filter = tab.page.getByRole("searchbox");
      let filters = 0;
      for (const [name, path, text] of VIEWS) {
        await tab.open(path);
        if (!(await filter.isVisible())) continue;
        await filter.fill("zebra");
        if (filters++ === 0) await tab.page.reload();
        await tab.sees("Nothing matches");
        if (["services", "logs"].includes(name)) await tab.check(`no-match-${name}`);
        await tab.click("Clear filter");
        await tab.button("Clear filter").waitFor({ state: "hidden" });
        await tab.sees(text);
      }
      assert.ok(filters >= 20, `only ${filters} views have a filter`);
    },
  },
  {
    name: "a new service appears by its event, and moves neither the focus nor the row under the pointer",
    core: true,
    async run(tab) {
      // Without its periodic reloads, the page can learn of the change only from the event.
      await tab.page.addInitScript("setInterval = () => 0");
      await tab.open("services?q=tools");
      const row = tab.row("recommender");
      await row.focus();
      await row.hover();
      const place = await row.boundingBox();
      await addService("arrival");
      await tab.sees("1 new row");
      assert.deepEqual(await row.boundingBox(), place);
      await tab.page.mouse.move(0, 0);
      await tab.sees("Running", tab.row("arrival"));
      assert.ok(await row.evaluate((it) => it === document.activeElement));
    },
  },
  {
    name: "a hidden tab closes its streams, and catches up afterwards",
    async run(tab) {
      // A browser without a window never hides a tab.
      const hide = (value: boolean) =>
        tab.page.evaluate((value) => {
          Object.defineProperty(document, "hidden", { value, configurable: true });
          document.dispatchEvent(new Event("visibilitychange"));
        }, value);
      await tab.open("logs");
      await until("events and logs are followed", () => tab.requests.size === 2);
      await hide(true);
      await until("no request is open", () => tab.requests.size === 0);
      await addService("latecomer");
      await hide(false);
      await tab.sees("latecomer.1", tab.page.getByRole("log"));
    },
  },
];

// The Fleet screen of a hub.

import assert from "node:assert/strict";
import { type Scenario, visit } from "../harness/browser";
import { local } from "../harness/cluster";
import { DESKTOP, PHONE, type Tab } from "../harness/tab";
import { until } from "../harness/wait";
import { GOOD, newcomer, reaches, release, startHub } from "../site/hub";

const tile = (tab: Tab, hasText: string) => tab.page.locator(".site-tile", { hasText });
const has = (tab: Tab, selector: string, count: number) =>
  until(
    `there are ${count} of ${selector}`,
    async () => (await tab.page.locator(selector).count()) === count,
  );

async function steer(tab: Tab, verb: string, command: string): Promise<void> {
  await tab.click(verb);
  await tab.sees(command, tab.dialog);
  await tab.click(verb, tab.dialog);
  await tab.dialog.waitFor({ state: "detached" });
}

export const fleet: Scenario[] = [
  {
    name: "fleet: only a hub has the screen, which shows, filters and approves sites",
    async run(tab) {
      const entry = tab.page.getByRole("link", { name: "Fleet", exact: true });
      await tab.open("fleet");
      await tab.sees("Only the managers of a hub");
      assert.equal(await entry.count(), 0);
      await startHub();
      await entry.waitFor();
      await tab.sees("Healthy", tile(tab, "berlin-7"));
      await tab.sees("Offline", tile(tab, "ferry"));
      await tab.sees(/ago$/, tile(tab, "ferry"));
      await tab.sees("2 done");
      await tab.check("fleet");
      await tile(tab, "ferry").click();
      await tab.sees("kind=ship", tab.dialog);
      await tab.check("fleet-offline-site", [PHONE]);
      await tab.click("Done");

      for (const [role, sites, fleets] of [
        ["operator", 5, 1],
        ["metrics", 5, 0],
        ["tenant", 0, 0],
      ] as const) {
        async function run(other: Tab) {
          await other.open("fleet");
          await has(other, ".site-tile", sites);
          await has(other, ".fleet", fleets);
          assert.equal(await other.button(/^Approve/).count(), 0);
        }
        await visit({ name: `fleet as ${role}`, role, run });
      }
      await tab.click("Approve porto-1");
      await tab.sees("kind=depot", tab.dialog);
      await tab.click("Approve", tab.dialog);
      await reaches(newcomer, "healthy");

      await tab.page.getByRole("searchbox").fill("kind=store region!=de");
      await has(tab, ".site-tile", 1);
      await tile(tab, "lyon-2").waitFor();
    },
  },
  {
    name: "fleet: an operator reads why a rollout has halted, and pauses, resumes and rolls back another",
    role: "operator",
    async run(tab) {
      await startHub();
      await release("exit 3", "-d --soak 1m --health-timeout 5s");
      await tab.open("");
      await tab.page.getByRole("link", { name: "The rollout of fleet pos has halted" }).click();
      await tab.sees("exit code 3", tab.page.getByRole("region", { name: "Failures" }));
      await tab.sees("1 failed", tab.page.locator("[aria-current=step]"));
      await tab.sees("Queued", tab.row("lyon-2"));
      await tab.check("fleet-rollout");
      await tab.open("fleet");
      await tab.check("fleet-halted");
      async function run(viewer: Tab) {
        await viewer.open("fleet/default/pos/releases");
        await viewer.sees("Halted");
        assert.equal(await viewer.button(/^(Resume|Roll back)/).count(), 0);
        await viewer.check("fleet-releases", [DESKTOP, PHONE]);
      }
      await visit({ name: "fleet as viewer", role: "viewer", run });

      await release(`true; ${GOOD}`, "-d --soak 1h --health-timeout 5m");
      await tab.sees("1 soaking");
      await steer(tab, "Pause", "swarm fleet pause pos");
      await tab.sees(/^Paused/);
      await steer(tab, "Resume", "swarm fleet resume pos");
      await tab.sees("Rolling out");
      await steer(tab, "Roll back", "swarm fleet rollback pos --to 1");
      await tab.open("fleet/default/pos/releases");
      await tab.sees("rollback to 1");
      await release(GOOD, "--soak 0s");
    },
  },
  {
    name: "fleet: each of 10,000 sites has a cell",
    async run(tab) {
      await startHub();
      const real = await local.api<object>("/v1/sites/berlin-7");
      const json = Array.from({ length: 10_000 }, (_, index) => {
        const State =
          index % 1500 === 1
            ? "failed"
            : index % 40 === 2
              ? "offline"
              : index % 11 === 3
                ? "updating"
                : "healthy";
        const Seen = new Date(Date.now() - (State === "offline" ? index * 60_000 : 0));
        const Name = index === 9999 ? "berlin-7" : `store-${index}`;
        return {
          ...real,
          Name,
          State,
          Seen,
          Online: State !== "offline",
          Labels: { row: String(index % 1000) },
        };
      });
      await tab.page.route("**/v1/sites?*", (route) => route.fulfill({ json }));
      await tab.open("fleet");
      await has(tab, ".site-tile, .square", 10_000);
      await tab.screenshot("fleet-10000");
      await tab.click("250 offline");
      await has(tab, ".square", 250);
      await tab.check("fleet-squares", [DESKTOP, PHONE]);
      await tab.open("fleet?q=row%3D7");
      await has(tab, ".site-tile, .square", 10);
      await tab.open("fleet?view=list");
      await has(tab, "table[aria-rowcount='10001']", 1);
      await tab.check("fleet-list", [DESKTOP, PHONE]);
      await tab.click("Cells");
      await tab.page.locator(".square").last().hover();
      await tab.sees("berlin-7 · online", tab.page.locator(".tooltip"));
      await tab.page.locator(".square").last().click();
      await tab.page.waitForURL(/site=berlin-7/);
    },
  },
];

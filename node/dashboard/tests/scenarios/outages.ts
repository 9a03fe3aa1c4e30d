// The page while managers die.

import assert from "node:assert/strict";
import { type Scenario, tokenOf } from "../harness/browser";
import { leader, local, type Machine, managers } from "../harness/cluster";
import { IS_FULL } from "../harness/system";
import { DESKTOP, PHONE, type Tab } from "../harness/tab";
import { until } from "../harness/wait";
import { addService, running } from "../site/site";
import { SCREENS, VIEWS } from "../site/views";

const connection = (tab: Tab, state: string) =>
  tab.sees(state, tab.page.getByRole("banner").getByRole("status"));

async function without(machines: Machine[], work: () => Promise<unknown>): Promise<void> {
  await Promise.all(machines.map((it) => it.kill()));
  try {
    await work();
  } finally {
    await Promise.all(machines.map((it) => it.start()));
    await leader();
  }
}

/** On a busy machine, an election may have chosen the node that serves the page. It then has to step down. */
async function remoteLeader(): Promise<Machine> {
  const current = await leader();
  if (current !== local) return current;
  await without([local], () =>
    until("another node leads", () =>
      managers[0]?.run("swarm node ls | grep -v $1 | grep Leader", local.name),
    ),
  );
  return remoteLeader();
}

async function changesAreDisabled(tab: Tab, reason: RegExp): Promise<void> {
  await tab.open("services/default/shop_web");
  assert.ok(await tab.button("Scale").isDisabled());
  assert.match((await tab.button("Scale").getAttribute("aria-description")) ?? "", reason);
}

export const outages: Scenario[] = [
  {
    name: "the page shows a killed leader, and goes on making changes",
    core: true,
    async run(tab) {
      await addService("survivor", `--constraint node.hostname==${local.name}`);
      const victim = await remoteLeader();
      await tab.open("nodes");
      await tab.sees("Leader", tab.row(victim.name));
      await without([victim], async () => {
        await tab.sees("Down", tab.row(victim.name));
        await tab.row("Leader").waitFor();
        await tab.check("leader-killed");
        await tab.open("services/default/survivor");
        await tab.click("Scale");
        await tab.field("Replicas").fill("2");
        await tab.click("Scale", tab.dialog);
        await running("survivor", 2);
        await tab.open("nodes");
      });
      await tab.sees("3 of 4 ready");
    },
  },
  {
    name: "without a quorum, a new link signs in, every view opens, and changes are disabled",
    core: true,
    role: "nobody",
    async run(tab) {
      await without(
        managers.filter((it) => it !== local),
        async () => {
          await tab.page.goto(await local.run("swarm dashboard"));
          await connection(tab, "No quorum");
          await tab.open("nodes");
          await tab.sees("1 of 4 ready");
          for (const view of IS_FULL ? VIEWS : []) {
            await tab.open(view[1]);
            if (SCREENS.includes(view)) await tab.check(`no-quorum-${view[0]}`, [DESKTOP, PHONE]);
          }
          await tab.open("logs?service=default/shop_db");
          await tab.sees("checkpoint complete");
          await changesAreDisabled(tab, /no quorum/);
        },
      );
      await connection(tab, "Live");
      await tab.click("Scale");
    },
  },
  {
    name: "without its node, the page keeps its data, and then reconnects by itself",
    role: "nobody",
    async run(tab) {
      // On the loopback port, a restart ends all sessions.
      tab.origin = local.apiPort;
      await tab.open("services");
      await tab.signIn(await tokenOf("admin"));
      await tab.sees("shop_web");
      tab.failingRequests = /net::ERR_/;
      await without([local], async () => {
        await connection(tab, "Disconnected");
        await tab.sees("Last updated");
        await tab.sees("shop_web");
        await tab.check("disconnected");
        await changesAreDisabled(tab, /does not answer/);
      });
      await connection(tab, "Live");
      await tab.sees("shop_web.1");
    },
  },
];

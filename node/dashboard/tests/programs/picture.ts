// Makes the README's picture of the overview.

import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { closeBrowser, tokenOf, visit } from "../harness/browser";
import { local, startCluster } from "../harness/cluster";
import { TESTS } from "../harness/system";
import type { Tab } from "../harness/tab";
import { addUsers, deploySite, ERROR_LINE } from "../site/site";

/** The time that the sparklines cover. The argument is in minutes. */
const HISTORY_MS = Number(process.argv[2] ?? 2) * 60_000;

async function run(tab: Tab): Promise<void> {
  await tab.open("");
  await tab.sees(ERROR_LINE);
  await tab.page.screenshot({ path: join(TESTS, "../../../docs/dashboard.png"), caret: "initial" });
}

await startCluster();
await addUsers();
await tokenOf("admin");
await deploySite();
// With a third problem, the nodes would not fit into the picture.
await local.run("swarm service rm recommender");
console.log(`The nodes collect samples for ${HISTORY_MS / 60_000} minutes.`);
await sleep(HISTORY_MS);
await visit({ name: "picture", run }, 1.5).finally(closeBrowser);

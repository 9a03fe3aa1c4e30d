// The browser tests. They share one cluster, so those that disturb it come last.

import { test } from "node:test";
import { closeBrowser, type Scenario, visit } from "../harness/browser";
import { startCluster } from "../harness/cluster";
import { IS_FULL } from "../harness/system";
import { badInput } from "../scenarios/bad-input";
import { changes } from "../scenarios/changes";
import { clientFiles } from "../scenarios/client-files";
import { contents } from "../scenarios/contents";
import { deploys } from "../scenarios/deploy";
import { edits } from "../scenarios/edits";
import { fleet } from "../scenarios/fleet";
import { insideSites } from "../scenarios/inside-sites";
import { keyboard } from "../scenarios/keyboard";
import { kubernetes } from "../scenarios/kubernetes";
import { logs } from "../scenarios/logs";
import { outages } from "../scenarios/outages";
import { roles } from "../scenarios/roles";
import { screens } from "../scenarios/screens";
import { sessions } from "../scenarios/sessions";
import { newCluster, states } from "../scenarios/states";
import { terminal } from "../scenarios/terminal";
import { volumes } from "../scenarios/volumes";
import { addUsers, deploySite, removeAdditions } from "../site/site";

const only = new RegExp(process.env.SWARM_ONLY ?? "");

async function run(...groups: Scenario[][]): Promise<void> {
  for (const scenario of groups.flat().filter((it) => (IS_FULL || it.core) && only.test(it.name))) {
    await test(scenario.name, () => visit(scenario).finally(removeAdditions));
  }
}

try {
  await startCluster();
  await addUsers();
  await run(newCluster);
  await deploySite();
  await run(
    screens,
    states,
    roles,
    keyboard,
    logs,
    terminal,
    sessions,
    edits,
    deploys,
    changes,
    contents,
    kubernetes,
    clientFiles,
    volumes,
    badInput,
    outages,
    fleet,
    insideSites,
  );
} catch (cause) {
  await test("the site starts", () => Promise.reject(new Error("it has not", { cause })));
} finally {
  await closeBrowser();
}

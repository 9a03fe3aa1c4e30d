// Measures how fast the page is. Use an optimised program, and an idle machine.

import { setTimeout as sleep } from "node:timers/promises";
import { closeBrowser, visit } from "../harness/browser";
import { local, startCluster } from "../harness/cluster";
import type { Tab } from "../harness/tab";
import { addUsers, running } from "../site/site";

const [SERVICES, REPLICAS] = [100, 50];
const TASKS = SERVICES * REPLICAS;
/** Without `--running`, no node takes the tasks. Running them needs 10,000 processes. */
const IS_PENDING = !process.argv.includes("--running");

function create(Name: string, Replicas: number): Promise<unknown> {
  const Placement = { Constraints: IS_PENDING ? ["node.labels.absent==yes"] : [] };
  const TaskTemplate = { Runtime: { Process: { Command: ["/bin/busybox", "sleep", "1d"] } }, Placement };
  return local.api("/v1/services/create", { Name, Mode: { Replicated: { Replicas } }, TaskTemplate });
}

/** Runs in the page. Returns the time at which a frame with the text has been painted. */
async function paintOf(text: string): Promise<number> {
  do await new Promise(requestAnimationFrame);
  while (!document.querySelector("main")?.textContent.includes(text));
  await new Promise((done) => setTimeout(done));
  return Date.now();
}

function report(what: string, samples: number[], limitMs: number): void {
  const at = (share: number) =>
    samples.toSorted((a, b) => a - b)[Math.ceil(share * samples.length) - 1] ?? Infinity;
  console.log(`${what}: median ${at(0.5)} ms, 90th percentile ${at(0.9)} ms, slowest ${at(1)} ms`);
  if (at(0.9) > limitMs) {
    console.log(`  above the limit of ${limitMs} ms`);
    process.exitCode = 1;
  }
}

/** From before the request that creates a service until its row is painted. */
async function measureChanges(what: string): Promise<void> {
  const samples: number[] = [];
  async function run(tab: Tab) {
    await tab.open("services");
    for (let round = 10; round < 31; round++) {
      const name = `added-${round}`;
      const painted = tab.page.evaluate(paintOf, name);
      await sleep(700);
      const start = Date.now();
      await create(name, 1);
      samples.push((await painted) - start);
      await local.run("swarm service rm $1", name);
    }
  }
  await visit({ name: what, run });
  report(what, samples, 500);
}

/** From the start of the navigation, with an empty cache, until the overview is painted. */
async function measureFirstScreen(what: string): Promise<void> {
  const samples: number[] = [];
  async function run(tab: Tab) {
    await sleep(1000);
    const start = Date.now();
    await tab.page.goto(tab.origin, { waitUntil: "commit" });
    samples.push((await tab.page.evaluate(paintOf, `of ${TASKS.toLocaleString("en")} ready`)) - start);
    await tab.screenshot("many-tasks");
  }
  while (samples.length < 10) await visit({ name: what, run });
  report(what, samples, 1000);
}

await startCluster();
await addUsers();
await measureChanges("change to screen, empty cluster");
for (let index = 0; index < SERVICES; index++) {
  await create(`service-${index}`, REPLICAS);
  if (!IS_PENDING) await running(`service-${index}`, REPLICAS);
}
const tasks = `${TASKS} ${IS_PENDING ? "pending" : "running"} tasks`;
await measureFirstScreen(`first screen, ${tasks}`);
await measureChanges(`change to screen, ${tasks}`);
await closeBrowser();

// Makes the cluster a hub. Two sites run the fleet `pos`, one is offline, and one waits for its approval.

import { found, leader, local, Machine, managers } from "../harness/cluster";
import { until } from "../harness/wait";
import { TOOLS } from "./site";

export const berlin = new Machine("berlin-7", "10.0.0.11");
const lyon = new Machine("lyon-2", "10.0.0.12");
const ferry = new Machine("ferry-north-sea-passage-14", "10.0.0.13");
export const newcomer = new Machine("porto-1", "10.0.0.14");

export const GOOD = "exec worker";

export async function release(script: string, options = ""): Promise<void> {
  const till = { image: TOOLS, command: ["sh", "-c", script], stop_grace_period: "1s" };
  await local.run(
    `echo "$1" >pos.yaml
    swarm fleet deploy pos -f pos.yaml --sites kind==store --waves region==de,100% ${options}`,
    JSON.stringify({ services: { till } }),
  );
}

export const reaches = (site: Machine, state: string) =>
  until(
    `${site.name} is ${state}`,
    async () => (await local.api<{ State: string }>(`/v1/sites/${site.name}`)).State === state,
  );

async function join(site: Machine, rights: string, options: string): Promise<void> {
  await found(site);
  const token = await local.run(`swarm site token -q ${options}`);
  await site.run("swarm hub join $1 --name $2 --rights $3", token, site.name, rights);
}

async function start(): Promise<void> {
  await Promise.all(managers.map((it) => it.start()));
  await leader();
  await join(berlin, "admin", "--label kind=store --label region=de");
  await join(lyon, "tenants", "--label kind=store --label region=fr");
  await join(ferry, "view", "--label kind=ship");
  await join(newcomer, "view", "--label kind=depot --uses 5");
  for (const site of [berlin, lyon, ferry]) await reaches(site, "healthy");
  await ferry.kill("SIGTERM");
  await release(GOOD);
  await reaches(ferry, "offline");
}

let started: Promise<void> | undefined;
export const startHub = () => (started ??= start());

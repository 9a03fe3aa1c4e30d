// Fills the cluster with a small site that has a bad day. All images are busybox with the script `program`.

import { local, worker } from "../harness/cluster";
import { until } from "../harness/wait";
import { RECEIVER, startReceiver } from "./receiver";

export const TOOLS = "registry.example/tools:1.8";
export const ERROR_LINE = 'FATAL: password authentication failed for user "payments"';
export const LONG_NAME = "warehouse_inventory-reconciliation-and-restocking-worker";
/** Texts that a viewer must not get. The page shows the secret to nobody. */
export const CONFIDENTIAL = {
  variable: "value-of-a-variable",
  config: "content-of-a-config",
  secret: "value-of-a-secret",
};

/** The users by their roles. `tenant` is an editor of the tenant `marketing`; the others have grants for the cluster. */
export const USERS = {
  admin: "admin",
  owner: "platform",
  editor: "release",
  operator: "on-call",
  viewer: "support",
  metrics: "prometheus",
  tenant: "campaigns",
};
export type Role = keyof typeof USERS;

const IMAGES = [
  TOOLS,
  "nginx:1.27",
  "postgres:17",
  "redis:7.4",
  "registry.example/shop/api:2.4.1",
  "registry.example/shop/api:2.5.0",
  "registry.example/shop/payments:3.2.0",
  "registry.example/logistics/warehouse/inventory-reconciliation:2026.12.1-bookworm",
];

async function importImages(): Promise<void> {
  await local.run(
    `mkdir -p image/bin image/etc image/tmp image/data
    cp /bin/busybox "$SWARM_TESTS/site/program" image/bin/
    for name in sh cat echo env head hostname httpd ls ps seq sleep stty tail tr; do ln -s busybox image/bin/$name; done
    for name in nginx api payments postgres redis-server worker migrate backup; do ln -s program image/bin/$name; done
    for name; do
      echo "$name" >image/etc/image
      tar -C image -c . | swarm image import - "$name"
    done`,
    ...IMAGES,
  );
}

/** Waits until a service has this many running tasks. */
export async function running(service: string, count: number): Promise<void> {
  await until(`${service} has ${String(count)} running tasks`, async () => {
    const tasks = await local.api<{ Status: { State: string } }[]>(
      `/v1/tasks?filters=${encodeURIComponent(JSON.stringify({ service: [service], "desired-state": ["running"] }))}`,
    );
    return tasks.filter((task) => task.Status.State.toLowerCase() === "running").length === count;
  });
}

/** The command that creates a service for one test. */
export const CREATE =
  "swarm service create -q -l addition --monitor 0s --update-monitor 100ms --rollback-monitor 100ms --stop-grace-period 100ms";

export async function addService(name: string, options = "", script = "exec worker"): Promise<void> {
  await local.run(`${CREATE} --name ${name} ${options} ${TOOLS} sh -c "$1"`, script);
}

export async function removeAdditions(): Promise<void> {
  await local.run(
    "for id in $(swarm service ls -q --filter label=addition); do swarm service rm -d $id; done",
  );
}

export async function addUsers(): Promise<void> {
  await local.run(`swarm update --api-listen on
    for tenant in marketing research; do swarm namespace create $tenant --quota cpu=4,memory=8g; done`);
  for (const [role, user] of Object.entries(USERS)) {
    await local.api("/v1/accounts", { Subject: `user:${user}` });
    await local.run(
      "swarm grant add $1 --to user:$2",
      role === "tenant" ? "editor -n marketing" : role,
      user,
    );
  }
}

/** Deploys the site. Afterwards the worker is down, and one service each crashes, is being updated and has no node. */
export async function deploySite(): Promise<void> {
  await importImages();
  await local.run(
    `swarm node update --label-add zone=warehouse ${worker.name}
    swarm stack deploy -d -c "$SWARM_TESTS/site/warehouse.yaml" warehouse`,
  );
  await running("warehouse_scanner", 1);
  await running("warehouse_sensors", 4);
  await worker.kill();
  await until("the worker is down", async () => (await local.run("swarm node ls")).includes("Down"));
  await local.run(
    `for tenant in marketing research; do
      echo $tenant:1 >image/etc/image
      tar -C image -c . | swarm -n $tenant image import - registry.example/$tenant:1
    done
    swarm -n marketing service create -d --name newsletter --replicas 2 registry.example/marketing:1 worker
    echo ${CONFIDENTIAL.secret} | swarm -n research secret create notebook-key -
    swarm -n research service create -d --name notebook --secret notebook-key -v notebook-data:/data \\
      --constraint node.hostname==rack-1 registry.example/research:1 worker

    echo ${CONFIDENTIAL.secret} | swarm secret create db-password -
    swarm stack deploy -d -c "$SWARM_TESTS/site/shop.yaml" shop
    swarm apply -d -f "$SWARM_TESTS/site/wiki.yaml"
    swarm service create -d --name recommender --constraint node.labels.gpu==yes ${TOOLS} worker
    swarm service create -d --name migrate --mode replicated-job ${TOOLS} migrate
    swarm service create -d --name nightly-backup --mode replicated-job --schedule '0 3 * * *' postgres:17 backup
    swarm service run -d nightly-backup`,
  );
  const container = { Image: TOOLS, Program: { Command: ["worker"] } };
  await local.api("/v1/containers/create", {
    Name: "toolbox",
    TaskTemplate: { Runtime: { Container: container } },
  });
  await local.api("/v1/containers/toolbox/start", {});
  await startReceiver();
  await local.run(`swarm alert silence --service recommender --for 72h --comment 'The GPU arrives on Monday'
    swarm alert channel add phone ntfy ${RECEIVER}/${CONFIDENTIAL.secret}
    swarm log-sink create central loki ${RECEIVER}/${CONFIDENTIAL.secret} --select service=shop_db`);
  await running("shop_api", 4);
  await local.run("swarm service update -d --image registry.example/shop/api:2.5.0 shop_api");
  await running("shop_web", 3);
  await running("shop_db", 1);
  await running(LONG_NAME, 2);
  await until("the payments have failed", async () =>
    (await local.run("swarm service logs shop_payments 2>&1")).includes(ERROR_LINE),
  );
}

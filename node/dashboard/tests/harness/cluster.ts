// Real nodes, each in its own network namespace, on one switch without a gateway.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { PROGRAM, SCRATCH, shell } from "./system";
import { until } from "./wait";

export class Machine {
  readonly directory: string;
  private daemon: ChildProcess | undefined;

  constructor(
    readonly name: string,
    readonly address: string,
  ) {
    this.directory = join(SCRATCH, name);
  }

  get apiPort(): string {
    return `https://${this.address}:2377`;
  }

  /** Runs a script in which `swarm` talks to this node. */
  run(script: string, ...words: string[]): Promise<string> {
    const swarm = `swarm() { nsenter --net=/run/netns/${this.name} "$SWARM_BIN" --data-dir '${this.directory}' "$@"; }`;
    return shell(`${swarm}\n${script}`, ...words);
  }

  /** Calls the API as root on the node's socket. A request with a body is a POST. */
  async api<T>(path: string, body?: unknown): Promise<T> {
    const call = request({
      socketPath: join(this.directory, "swarm.sock"),
      path,
      method: body ? "POST" : "GET",
      agent: false,
    });
    const [response] = (await once(call.end(JSON.stringify(body)), "response")) as [IncomingMessage];
    const answer = await text(response);
    if ((response.statusCode ?? 500) >= 300) throw new Error(`${path}: ${answer}`);
    return JSON.parse(answer) as T;
  }

  /** Starts the daemon unless it runs. */
  async start(command = ["daemon"]): Promise<void> {
    if (this.daemon) return;
    const log = openSync(`${this.directory}.log`, "a");
    const words = [`--net=/run/netns/${this.name}`, PROGRAM, "--data-dir", this.directory, ...command];
    this.daemon = spawn("nsenter", words, { stdio: ["ignore", log, log] });
    this.daemon.unref();
    closeSync(log);
    await until(`${this.name} serves`, () => this.api("/v1/nodes/self?stale=true"));
  }

  /** Kills the daemon. Its tasks continue. */
  async kill(signal: NodeJS.Signals = "SIGKILL"): Promise<void> {
    const { daemon } = this;
    this.daemon = undefined;
    if (daemon?.kill(signal))
      await until(`${this.name} has ended`, () => daemon.signalCode ?? daemon.exitCode !== null);
  }
}

/** The manager that shares its network namespace with the tests and the browser. It starts as a follower. */
export const local = new Machine("rack-1", "10.0.0.1");
const founder = new Machine("rack-2", "10.0.0.2");
export const managers = [founder, local, new Machine("rack-3", "10.0.0.3")];
export const worker = new Machine("warehouse-gate-north", "10.0.0.4");

async function connect(machine: Machine): Promise<void> {
  await shell(
    `${machine === local ? "ip netns attach $1 $$" : "ip netns add $1"}
    ip link add eth0 netns $1 type veth peer name to$2 netns switch
    ip -n switch link set dev to$2 master ports up
    ip -n $1 address add $2/24 dev eth0
    ip -n $1 link set dev eth0 up
    ip -n $1 link set dev lo up`,
    machine.name,
    machine.address,
  );
}

const options = ({ name, address }: Machine) => ["--foreground", "--name", name, "--advertise-addr", address];

/** Connects a machine to the switch, and starts a cluster on it. */
export async function found(machine: Machine): Promise<void> {
  await connect(machine);
  await machine.start(["init", ...options(machine), "--default-network", "isolated"]);
}

/** Starts the three managers and the worker. They run until the sandbox ends. */
export async function startCluster(): Promise<void> {
  await shell("ip netns add switch; ip -n switch link add name ports up type bridge");
  await found(founder);
  for (const machine of [...managers.slice(1), worker]) {
    await connect(machine);
    const token = await founder.run("swarm join-token -q $1", machine === worker ? "worker" : "manager");
    await machine.start(["join", ...options(machine), "--token", token, founder.address]);
  }
  await leader();
}

/** Waits until all managers vote, and returns the leader. */
export function leader(): Promise<Machine> {
  return until("all managers vote", async () => {
    const rows = await local.run("swarm node ls --format '{{.Hostname}} {{.ManagerStatus}}'");
    return rows.match(/Reachable/g)?.length === 2
      ? managers.find(({ name }) => rows.includes(`${name} Leader`))
      : undefined;
  });
}

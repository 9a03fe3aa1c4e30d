// Runs Node.js with the given arguments in new network, mount and process namespaces. Nothing inside can reach another
// machine, and the kernel ends its processes and mounts with it. This program then removes its files and cgroups.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { until } from "./wait";

interface Launch {
  record?: { group?: { joined?: string[]; unified?: string | null } | null };
}

// The shell stays as process 1, because Node.js does not reap orphans.
const INIT = `set -e
chmod 755 "$0" "$TMPDIR"
mkdir "$0/run" "$0/shm"
mount --bind "$0/run" /run
mount --bind "$0/shm" /dev/shm
"$@"
exit`;

function folders(parent: string): string[] {
  const entries = readdirSync(parent, { withFileTypes: true });
  return entries.filter((entry) => entry.isDirectory()).map((entry) => join(parent, entry.name));
}

/** The cgroups of the tasks whose directories are below `folder`. */
function cgroups(folder: string): string[] {
  const launch = join(folder, "launch");
  if (!existsSync(launch)) return folders(folder).flatMap(cgroups);
  const group = (JSON.parse(readFileSync(launch, "utf8") || "{}") as Launch).record?.group;
  return [...(group?.joined ?? []), ...(group?.unified ? [group.unified] : [])];
}

function removeCgroup(group: string): true {
  if (existsSync(group)) {
    folders(group).forEach(removeCgroup);
    rmdirSync(group);
  }
  return true;
}

const disk = mkdtempSync(join(tmpdir(), "dashboard-"));
const memory = mkdtempSync("/dev/shm/dashboard-");
const inherited = Object.entries(process.env).filter(([name]) =>
  /^(PATH|SWARM_(BIN|TESTS|DIST|ONLY|SHOTS|LOG))$/.test(name),
);
const namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"];
const child = spawn(
  "unshare",
  [...namespaces, "bash", "-c", INIT, memory, process.execPath, ...process.argv.slice(2)],
  {
    env: {
      ...Object.fromEntries(inherited),
      TMPDIR: disk,
      HOME: disk,
      SWARM_SYSTEMD: "0",
      SWARM_SANDBOX: disk,
    },
    stdio: ["ignore", "pipe", "inherit"],
  },
);
child.stdout.pipe(process.stdout);
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => child.kill("SIGKILL"));
process.stdout.on("error", () => child.kill("SIGKILL"));
// The pipe closes only when the kernel has ended the processes inside.
await once(child, "close");

for (const folder of [disk, memory]) {
  for (const group of cgroups(folder)) await until(`${group} is removed`, () => removeCgroup(group));
  rmSync(folder, { recursive: true, maxRetries: 5 });
}
process.exitCode = child.exitCode ?? 1;

// The paths that tests/run passes on, and calls of other programs.

import { execFile } from "node:child_process";
import { promisify } from "node:util";

function variable(name: string): string {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set: start this program with tests/run`);
  return value;
}

export const SCRATCH = variable("SWARM_SANDBOX");
export const PROGRAM = variable("SWARM_BIN");
export const TESTS = variable("SWARM_TESTS");

/** Runs a script with `sh -e` in the scratch directory, and returns its output. `words` are its `$1`, `$2`, …. */
export async function shell(script: string, ...words: string[]): Promise<string> {
  const options = { cwd: SCRATCH, timeout: 300_000, maxBuffer: 64 << 20 };
  const { stdout } = await promisify(execFile)("sh", ["-ec", script, "sh", ...words], options);
  return stdout.trim();
}

export const IS_FULL = process.argv.includes("--full");

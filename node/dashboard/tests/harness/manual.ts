// Reads the commands of the manual, so that tests can run them.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { TESTS } from "./system";

export const page = (path: string) => readFileSync(join(TESTS, "../../..", path), "utf8");

/** The first code block below a heading. */
export function block(text: string, heading: string): string {
  return (
    text.split(`# ${heading}\n`)[1]?.split("```")[1] ?? assert.fail(`there is no block below ${heading}`)
  );
}

// The newest lines of a log, in blocks. A full block never changes, so it is rendered at most once while in view.
import type { Api } from "../api/client";
import { sum } from "../lib/format";

export type Line = Api["LogEntry"];

export interface Block {
  id: number;
  lines: Line[];
  characters: number;
}

const BLOCK_LINES = 50;
const LINES_MAX = 50_000;
const CHARACTERS_MAX = 32 * 2 ** 20;

export function append(blocks: Block[], lines: Line[]): Block[] {
  if (lines.length === 0) return blocks;
  const last = blocks.at(-1);
  const result = blocks.slice(0, -1);
  const open = [...(last?.lines ?? []), ...lines];
  for (let id = last?.id ?? 0; open.length > 0; id++) {
    const taken = open.splice(0, BLOCK_LINES);
    result.push({ id, lines: taken, characters: sum(taken.map((it) => it.Line.length)) });
  }
  let characters = sum(result.map((it) => it.characters));
  while (result.length > LINES_MAX / BLOCK_LINES || characters > CHARACTERS_MAX)
    characters -= result.shift()?.characters ?? 0;
  return result;
}

/** The number of lines that have arrived, including those that were dropped. */
export function received(blocks: Block[]): number {
  const last = blocks.at(-1);
  return last ? last.id * BLOCK_LINES + last.lines.length : 0;
}

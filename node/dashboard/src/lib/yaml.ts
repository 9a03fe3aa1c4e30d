// Writes JSON values as YAML, which versions 1.1 and 1.2 both read back unchanged.
import { isRecord } from "./patch";

const PLAIN = /^[A-Za-z/(][\w./()@=+:, -]*$/;
const RESERVED = /^(y|n|yes|no|on|off|true|false|null)$/i;
/** Characters that YAML forbids or takes for the end of a line, and those that would mislead a reader. */
const UNPRINTABLE = /[\p{C}\p{Zl}\p{Zp}]/gu;
/** YAML limits the length of a key that has no `?` before it. */
const KEY_MAX = 1000;

function scalar(value: unknown): string {
  const isPlain = typeof value === "string" && PLAIN.test(value) && !/: |:$| $/.test(value);
  if (isPlain && !RESERVED.test(value)) return value;
  const escape = (it: string) => `\\U${(it.codePointAt(0) ?? 0).toString(16).padStart(8, "0")}`;
  return JSON.stringify(value).replace(UNPRINTABLE, escape);
}

/** Whether the text can stand below `|`. Its first line sets the indentation, and only one final newline is kept. */
const isBlock = (text: string) =>
  /^\S.*\n/.test(text) &&
  !/\s$/.test(text.replace(/\n$/, "")) &&
  !text.replace(/[\n\t]/g, "").match(UNPRINTABLE);

/** The members of a list or a record, each without indentation on its first line; none for a scalar. */
function members(value: unknown, indent: string): string[] {
  const inner = `${indent}  `;
  if (Array.isArray(value)) return value.map((item) => `- ${write(item, inner, inner)}`);
  return Object.entries(isRecord(value) ? value : {}).map(([name, item]) => {
    const key = scalar(name);
    const head = key.length > KEY_MAX ? `? ${key}\n${indent}:` : `${key}:`;
    const below = Array.isArray(item) ? indent : inner;
    const isNested = typeof item === "object" && Object.keys(item ?? {}).length > 0;
    return head + (isNested ? `\n${below}` : " ") + write(item, below, inner);
  });
}

function write(value: unknown, indent: string, textIndent: string): string {
  if (typeof value === "string" && isBlock(value)) {
    const lines = value.replace(/\n$/, "").split("\n");
    return [value.endsWith("\n") ? "|" : "|-", ...lines.map((it) => it && textIndent + it)].join("\n");
  }
  return members(value, indent).join(`\n${indent}`) || scalar(value);
}

export const toYaml = (value: unknown) => `${write(value, "", "  ")}\n`;

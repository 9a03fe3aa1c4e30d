// The description of a change: what to ask, what will happen, the equivalent command, and how to apply it.
import type { ComponentChildren } from "preact";
import { type Api, post } from "../api/client";
import type { Planned } from "../api/types";
import type { Choices } from "../ui/controls";

export interface Difference {
  Field: string;
  From?: unknown;
  To?: unknown;
}

export interface Field {
  label: string;
  value?: string;
  kind?: "integer" | "decimal" | "lines" | "secret" | "file";
  choices?: Choices;
  placeholder?: string;
  hint?: string;
  optional?: boolean;
  half?: boolean;
  shownIf?: (values: Record<string, string>) => boolean;
}

export interface Plan {
  command: string;
  /** What happens, in words. */
  effect?: string;
  forecast?: Api["Forecast"];
  differences?: Difference[];
  warnings?: string[];
  apply: () => Promise<unknown>;
  /** What the dialog shows afterwards, such as a new token. */
  result?: () => ComponentChildren;
}

export interface Change<Key extends string> {
  title: string;
  verb: string;
  /** The confirmation afterwards. */
  done: string;
  danger?: boolean;
  wide?: boolean;
  warning?: string;
  /** The name that the user has to type, because data are deleted. */
  typedName?: string;
  fields?: Record<Key, Field>;
  plan: (values: Record<Key, string>) => Plan | Promise<Plan>;
}

/** The object has changed since the plan was made, and nothing was applied. */
export class Conflict extends Error {
  constructor(readonly theirs: Difference[]) {
    super("Someone else has changed this meanwhile. Your change is not applied yet: check the new plan.");
  }
}

export const forecast = (namespace: string, change: Planned) =>
  post<Api["Forecast"]>("plan", { namespace, body: { Changes: [change] } });

export const choicesOf = (values: string[]): Choices => values.map((value) => [value, value]);

/** Reads lines of KEY=VALUE. */
export function parsePairs(text: string): Record<string, string> {
  const lines = text.split("\n").filter((line) => line.trim());
  return Object.fromEntries(
    lines.map((line) => {
      const [key = "", ...value] = line.split("=");
      return [key.trim(), value.join("=")];
    }),
  );
}

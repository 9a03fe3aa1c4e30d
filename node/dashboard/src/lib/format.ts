// Numbers, times and text as people read them.

const NUMBER = new Intl.NumberFormat("en", { maximumFractionDigits: 2 });
const EXACT = new Intl.DateTimeFormat("en", { dateStyle: "medium", timeStyle: "long", hourCycle: "h23" });
const COLLATOR = new Intl.Collator("en", { numeric: true });

export const MINUTE = 60_000;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

export const number = (value: number) => NUMBER.format(value);
export const count = (value: number, noun: string) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
export const exactTime = (at: string | number) => EXACT.format(new Date(at));
export const clockTime = (at: string | number) => new Date(at).toTimeString().slice(0, 8);
export const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1);
export const compare = (a: string, b: string) => COLLATOR.compare(a, b);
export const percent = (share: number) => `${number(Number((share * 100).toFixed(share < 0.1 ? 1 : 0)))}%`;

/** Cuts text that would be too long to lay out. */
export const clip = (text: string, length = 600) =>
  text.length > length ? `${text.slice(0, length)}…` : text;

export function bytes(value: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  const scaled = value / 1024 ** power;
  return `${number(Number(scaled.toFixed(scaled < 100 && power > 0 ? 1 : 0)))} ${units[power] ?? ""}`;
}

export const cores = (milli: number) => count(milli / 1000, "core");

export function duration(ms: number): string {
  if (ms < MINUTE) return `${Math.floor(Math.max(ms, 0) / 1000)} s`;
  if (ms < HOUR) return `${Math.floor(ms / MINUTE)} min`;
  if (ms < 2 * DAY) return `${Math.round(ms / HOUR)} h`;
  return `${Math.round(ms / DAY)} days`;
}

export function relativeTime(at: string | number, now: number): string {
  const age = now - new Date(at).getTime();
  if (age < -2000) return `in ${duration(-age)}`;
  return age < 5000 ? "just now" : `${duration(age)} ago`;
}

/** An image's name without the digest and the default registry. */
export const imageName = (image: string) =>
  image.replace(/@sha256:.*/, "").replace(/^docker\.io\/(library\/)?/, "");

/** The task of a global service is named after its node's id, for which this puts the host name. */
export const taskName = (name: string, hostname?: string) =>
  name.replace(/(?<=\.)[0-9a-z]{25}$/, (id) => hostname || id);

/** Lists the first few names, and counts the rest. */
export function some(names: string[], shown = 3): string {
  const rest = names.length - shown;
  return names.slice(0, shown).join(", ") + (rest > 0 ? ` and ${number(rest)} more` : "");
}

/** Whether the text has every word of the filter. */
export function matches(text: string, filter: string): boolean {
  const lower = text.toLowerCase();
  return filter
    .toLowerCase()
    .split(/\s+/)
    .every((word) => lower.includes(word));
}

export const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);

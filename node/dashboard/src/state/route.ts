// The URL's fragment holds the screen, the namespace, the filter and the time range.
import { computed, signal } from "@preact/signals";
import { queryString } from "../api/client";

function decode(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function parse() {
  const [, path = "", query] = /^#\/([^?]*)(.*)/.exec(location.hash) ?? [];
  return { path: path.split("/").filter(Boolean).map(decode), query: new URLSearchParams(query) };
}

export const route = signal(parse());
addEventListener("hashchange", () => (route.value = parse()));

export const param = (name: string) => route.value.query.get(name) ?? "";

/** The selected namespace; empty for all. */
export const namespace = computed(() => (/^[a-z0-9-]{1,63}$/.test(param("ns")) ? param("ns") : ""));

export const isSelected = (name: string | null | undefined) =>
  !namespace.value || namespace.value === (name ?? "default");

/** A link to a screen, which keeps the selected namespace. */
export function link(path: string[], query: Record<string, string> = {}): string {
  return `#/${path.map(encodeURIComponent).join("/")}${queryString({ ns: namespace.value, ...query })}`;
}

export function go(href: string) {
  location.hash = href;
}

/** Changes parameters without a new entry in the history. An empty value removes its parameter. */
export function setParams(changes: Record<string, string>) {
  const { path, query } = route.value;
  history.replaceState(null, "", link(path, { ...Object.fromEntries(query), ...changes }));
  route.value = parse();
}

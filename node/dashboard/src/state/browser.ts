// What the browser knows, as signals: the time, the window's size, the tab's visibility and the theme.
import { computed, signal } from "@preact/signals";
import { nodeTime } from "../lib/timing";

function media(query: string) {
  const list = matchMedia(query);
  const state = signal(list.matches);
  list.addEventListener("change", () => (state.value = list.matches));
  return state;
}

export const isPhone = media("(width < 720px)");
export const isCompact = media("(width < 1000px)");
export const isWide = media("(width >= 1280px)");

export const isVisible = signal(!document.hidden);
document.addEventListener("visibilitychange", () => (isVisible.value = !document.hidden));

export const now = signal(nodeTime());
setInterval(() => {
  if (!document.hidden) now.value = nodeTime();
}, 1000);

const THEME_KEY = "swarm.theme";
const systemIsDark = media("(prefers-color-scheme: dark)");
const chosenTheme = signal(localStorage.getItem(THEME_KEY));

export const isDark = computed(() => (chosenTheme.value ? chosenTheme.value === "dark" : systemIsDark.value));

/** Switches the theme. After a switch back to the system's theme, the page follows the system again. */
export function switchTheme() {
  const other = isDark.value ? "light" : "dark";
  const chosen = isDark.value === systemIsDark.value ? other : null;
  if (chosen) localStorage.setItem(THEME_KEY, chosen);
  else localStorage.removeItem(THEME_KEY);
  document.documentElement.dataset.theme = chosen ?? "system";
  chosenTheme.value = chosen;
}

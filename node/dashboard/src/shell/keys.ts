// The keyboard. Rows have `data-row`, and the element that a key activates has `data-key`.
import { go, link } from "../state/route";
import { showHelp } from "./help";
import { showPalette } from "./palette";
import { currentScreen } from "./screens";

function moveFocus(from: HTMLElement | null, step: number) {
  const rows = [...document.querySelectorAll<HTMLElement>("main [data-row]")];
  const next = from
    ? rows[rows.indexOf(from) + step]
    : rows.find((row) => row.getBoundingClientRect().top > 48);
  next?.focus({ preventScroll: true });
  next?.scrollIntoView({ block: "nearest" });
}

function actionFor(key: string, target: HTMLElement): (() => void) | undefined {
  const row = target.closest<HTMLElement>("[data-row]");
  const find = (scope: ParentNode | null) => scope?.querySelector<HTMLElement>(`[data-key="${key}"]`);
  const { screen, object } = currentScreen();

  if (target.matches("input, textarea, select")) {
    if (target.dataset.key === "/" && (key === "Enter" || key === "ArrowDown"))
      return () => moveFocus(null, 1);
    return key === "Escape" ? () => target.blur() : undefined;
  }
  switch (key) {
    case "?":
      return showHelp;
    case "/":
      return find(document) ? () => find(document)?.focus() : showPalette;
    case "j":
    case "k":
      return () => moveFocus(row, key === "j" ? 1 : -1);
    case "l":
    case "s":
      return () => find(row ?? document.querySelector(".header"))?.click();
    case "Enter":
      return row === target ? () => (find(row) ?? row).click() : undefined;
    case "Escape":
      return screen && object ? () => go(link([screen.id])) : () => target.blur();
    default:
      return undefined;
  }
}

export function onKeyDown(event: KeyboardEvent) {
  const { key, target } = event;
  if (
    !(target instanceof HTMLElement) ||
    event.altKey ||
    event.defaultPrevented ||
    document.querySelector("dialog[open], .menu")
  )
    return;
  const action = event.ctrlKey || event.metaKey ? key === "k" && showPalette : actionFor(key, target);
  if (!action) return;
  event.preventDefault();
  action();
}

// Buttons and menus that start changes. While changes are impossible, they stay focusable and say why.
import { Ellipsis, type LucideIcon } from "lucide-preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { clip } from "../lib/format";
import { changesBlocked } from "../state/connection";

export interface Action {
  label: string;
  icon: LucideIcon;
  danger?: boolean;
  run: () => void;
}

/** `iconFor` names the object of a quiet button, which shows only its icon unless it is `labelled`. */
export function ActionButton({
  action,
  primary,
  iconFor,
  labelled = !iconFor,
}: {
  action?: Action | false;
  primary?: boolean;
  iconFor?: string;
  labelled?: boolean;
}) {
  if (!action) return null;
  const blocked = changesBlocked.value;
  return (
    <button
      class={`button ${primary ? "primary" : ""} ${iconFor ? "quiet" : ""} ${labelled ? "" : "icon"} ${action.danger ? "danger" : ""}`}
      aria-label={iconFor && `${action.label} ${clip(iconFor, 100)}`}
      aria-disabled={!!blocked}
      aria-description={blocked}
      data-tip={blocked ?? (labelled ? undefined : action.label)}
      onClick={blocked ? undefined : action.run}
    >
      <action.icon />
      {labelled && action.label}
    </button>
  );
}

function Popup({ anchor, actions, close }: { anchor: HTMLElement; actions: Action[]; close: () => void }) {
  const popup = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    const menu = popup.current;
    if (!menu) return;
    menu.showPopover();
    const box = anchor.getBoundingClientRect();
    const fitsBelow = box.bottom + menu.offsetHeight + 8 < innerHeight;
    menu.style.left = `${Math.max(8, box.right - menu.offsetWidth)}px`;
    menu.style.top = `${scrollY + (fitsBelow ? box.bottom + 4 : Math.max(8, box.top - menu.offsetHeight - 4))}px`;
    menu.querySelector("button")?.focus();
  }, []);

  function onKeyDown(event: KeyboardEvent) {
    event.stopPropagation();
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    const items = [...(popup.current?.querySelectorAll("button") ?? [])];
    items.at((items.findIndex((item) => item === event.target) + step) % items.length)?.focus();
  }

  const closing = (action: Action) => () => {
    anchor.focus();
    close();
    action.run();
  };
  return (
    <div
      ref={popup}
      class="menu"
      popover="auto"
      onKeyDown={onKeyDown}
      onToggle={(event) => {
        if (event.newState === "closed") close();
      }}
    >
      {actions.map((action) => (
        <ActionButton key={action.label} action={{ ...action, run: closing(action) }} />
      ))}
    </div>
  );
}

export function Menu({ label, actions, quiet }: { label: string; actions: Action[]; quiet?: boolean }) {
  const [anchor, setAnchor] = useState<HTMLElement>();
  if (actions.length === 0) return null;
  return (
    <>
      <button
        class={quiet ? "button quiet icon" : "button icon"}
        aria-label={clip(label, 100)}
        aria-expanded={!!anchor}
        onClick={(event) => setAnchor(anchor ? undefined : event.currentTarget)}
      >
        <Ellipsis />
      </button>
      {anchor && <Popup anchor={anchor} actions={actions} close={() => setAnchor(undefined)} />}
    </>
  );
}

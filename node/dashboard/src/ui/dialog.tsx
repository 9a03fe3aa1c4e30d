// The one open dialog, and the short confirmation that follows a change.
import { signal } from "@preact/signals";
import { MapPin, X } from "lucide-preact";
import { type ComponentChildren, Fragment } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { site } from "../api/site";
import { clip } from "../lib/format";
import { Status, ToneIcon } from "./status";

const TOAST_MS = 4000;

const current = signal<{ key: symbol; content: ComponentChildren } | undefined>(undefined);
const toast = signal("");
let toastTimer: number | undefined;

export function openDialog(content: ComponentChildren) {
  closeDialog();
  current.value = { key: Symbol(), content };
}

export function closeDialog() {
  // Closing, unlike removing, returns the focus to the element that had it.
  document.querySelector("dialog")?.close();
  current.value = undefined;
}

export function showToast(text: string) {
  toast.value = clip(text, 120);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => (toast.value = ""), TOAST_MS);
}

export function Overlays() {
  return (
    <>
      <Fragment key={current.value?.key}>{current.value?.content}</Fragment>
      <div aria-live="polite">
        {toast.value && (
          <div class="toast">
            <ToneIcon tone="good" />
            {toast.value}
          </div>
        )}
      </div>
    </>
  );
}

export function Dialog({
  title,
  kind,
  children,
}: {
  title: string;
  kind?: "palette" | "wide";
  children: ComponentChildren;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => {
    dialog.current?.showModal();
    const first = dialog.current?.querySelector<HTMLElement>("input, select, textarea, [data-focus]");
    if (first instanceof HTMLTextAreaElement && kind === "wide") first.setSelectionRange(0, 0);
    first?.focus();
    if (first instanceof HTMLInputElement) first.select();
  }, []);

  function onClick({ target }: MouseEvent) {
    // A click beside a form must not discard what was typed.
    if (target === dialog.current && !dialog.current?.querySelector("form")) closeDialog();
  }
  return (
    <dialog ref={dialog} class={kind} aria-label={clip(title, 120)} onCancel={closeDialog} onClick={onClick}>
      {kind !== "palette" && (
        <div class="dialog-head">
          <h2 class="grow">{clip(title, 120)}</h2>
          <button class="button quiet icon" aria-label="Close" onClick={closeDialog}>
            <X />
          </button>
        </div>
      )}
      {site && kind !== "palette" && (
        <p class="dialog-site">
          <Status tone="busy" icon={MapPin} word={`On site ${site}`} />
        </p>
      )}
      {children}
    </dialog>
  );
}

// One tooltip for every element with `data-tip`, on hover and on focus.

const MARGIN = 8;
const DELAY_MS = 250;

export function startTooltips() {
  const tip = document.body.appendChild(document.createElement("div"));
  Object.assign(tip, { className: "tooltip", popover: "manual", ariaHidden: "true" });
  let timer: number | undefined;

  function hide() {
    clearTimeout(timer);
    tip.togglePopover(false);
  }

  function show(owner: Element) {
    if (!owner.isConnected) return;
    tip.textContent = owner.getAttribute("data-tip");
    tip.togglePopover(true);
    const box = owner.getBoundingClientRect();
    const left = Math.min(
      box.left + (box.width - tip.offsetWidth) / 2,
      innerWidth - tip.offsetWidth - MARGIN,
    );
    const above = box.top - tip.offsetHeight - MARGIN;
    tip.style.left = `${Math.max(left, MARGIN)}px`;
    tip.style.top = `${above > 0 ? above : box.bottom + MARGIN}px`;
  }

  function enter({ target }: Event) {
    hide();
    const owner = target instanceof Element && target.closest("[data-tip]");
    if (owner) timer = setTimeout(() => show(owner), DELAY_MS);
  }

  for (const type of ["pointerover", "focusin"]) addEventListener(type, enter);
  for (const type of ["focusout", "keydown", "wheel", "touchmove", "hashchange"])
    addEventListener(type, hide, { passive: true });
}

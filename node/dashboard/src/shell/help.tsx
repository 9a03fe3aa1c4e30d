// The list of keyboard shortcuts.
import { showDetails } from "../changes/dialog";

export const MODIFIER = navigator.userAgent.includes("Mac") ? "⌘" : "Ctrl";

const SHORTCUTS = {
  "Find any object or action": [MODIFIER, "K"],
  "Filter the list": ["/"],
  "Next and previous row": ["j", "k"],
  "Open the row": ["Enter"],
  "Close, or go back to the list": ["Esc"],
  "Open the logs": ["l"],
  "Open a shell": ["s"],
  "Show this help": ["?"],
};

export function showHelp() {
  showDetails(
    "Keyboard shortcuts",
    <>
      <dl class="stack">
        {Object.entries(SHORTCUTS).map(([what, keys]) => (
          <div class="row">
            <dt class="grow">{what}</dt>
            <dd class="tags">
              {keys.map((key) => (
                <kbd>{key}</kbd>
              ))}
            </dd>
          </div>
        ))}
      </dl>
      <a class="link" href="licenses.txt" target="_blank">
        Third-party licences
      </a>
    </>,
  );
}

// Work without a pointer.

import assert from "node:assert/strict";
import { type Scenario, tokenOf } from "../harness/browser";
import type { Tab } from "../harness/tab";
import { addService, running } from "../site/site";
import { SCREENS } from "../site/views";

async function press(tab: Tab, ...keys: string[]): Promise<void> {
  for (const key of keys) {
    await tab.page.keyboard.press(key);
    await tab.settle();
  }
}

const focused = (tab: Tab, hasText: string) => tab.page.locator(":focus", { hasText }).waitFor();

/** Runs in the page. Describes the focused element if a user could not see that it has the focus. */
function hiddenFocus(): string | undefined {
  const element = document.activeElement;
  if (!element || element === document.body) return undefined;
  const hasRing = [element, element.parentElement].some(
    (it) => it && getComputedStyle(it).outlineStyle !== "none",
  );
  return hasRing && element.checkVisibility({ opacityProperty: true })
    ? undefined
    : `${element.tagName}.${element.className}`;
}

export const keyboard: Scenario[] = [
  {
    name: "the keyboard alone signs in, finds a service, scales it, and opens its logs and a shell",
    core: true,
    role: "nobody",
    async run(tab) {
      const type = (text: string) => tab.page.keyboard.insertText(text);
      await addService("search");
      await addService("search-index");
      await tab.open("");
      for (let presses = 0; presses < 5 && !(await tab.page.locator("input:focus").count()); presses++)
        await press(tab, "Tab");
      await type(await tokenOf("editor"));
      await press(tab, "Enter");
      await tab.sees("Live");
      await press(tab, "?");
      await tab.sees("Keyboard shortcuts", tab.dialog);
      await tab.check("help");

      await press(tab, "Escape", "Control+k");
      await type("scale search");
      await tab.check("palette");
      await press(tab, "Enter");
      await type("2");
      await tab.sees("scale search=2", tab.dialog);
      await press(tab, "Enter");
      await running("search", 2);

      await press(tab, "Control+k");
      await type("services");
      await press(tab, "Enter", "/");
      await type("search default");
      await press(tab, "Enter", "j");
      await focused(tab, "search-index");
      await press(tab, "k", "Enter");
      await tab.page.waitForURL(/services\/default\/search$/);
      await press(tab, "Escape");
      await tab.page.waitForURL(/#\/services/);
      await press(tab, "/");
      await type("search-index");
      await press(tab, "Enter");
      const { page } = tab;
      await tab.follow(() => page.keyboard.press("s"));
      await tab.sees("Connected");
      await tab.page.close();
      tab.page = page;
      await press(tab, "l");
      await tab.sees("search-index.1", page.getByRole("log"));
    },
  },
  {
    name: "Tab moves a visible focus through each screen",
    async run(tab) {
      for (const [name, path] of SCREENS) {
        await tab.open(path);
        for (let presses = 0; presses < 25; presses++) {
          await tab.page.keyboard.press("Tab");
          assert.equal(await tab.page.evaluate(hiddenFocus), undefined, name);
        }
      }
    },
  },
  {
    name: "a menu and its dialog return the focus",
    async run(tab) {
      await tab.open("services");
      await tab.button("Actions for shop_web").press("Enter");
      await focused(tab, "Scale");
      await press(tab, "ArrowDown", "Enter");
      await tab.sees("Restart shop_web", tab.dialog);
      await press(tab, "Escape");
      await tab.button("Actions for shop_web").and(tab.page.locator(":focus")).waitFor();
    },
  },
];

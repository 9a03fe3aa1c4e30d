// Every screen shows the site, and the checks of the tests themselves work.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { managers } from "../harness/cluster";
import { IS_FULL } from "../harness/system";
import { DESKTOP, PHONE } from "../harness/tab";
import { until } from "../harness/wait";
import { ERROR_LINE } from "../site/site";
import { SCREENS, VIEWS } from "../site/views";

export const screens: Scenario[] = [
  {
    name: "the tests notice each kind of finding",
    core: true,
    role: "nobody",
    async run(tab) {
      await tab.open("");
      await assert.rejects(tab.page.evaluate("document.body.innerHTML = '<b>'"), /TrustedHTML/);
      await tab.page.evaluate(() => {
        document.body.appendChild(document.createElement("button")).style.width = "2000px";
        document.head.appendChild(document.createElement("style")).textContent = "p {}";
        console.error("planted");
        reportError(new Error("planted"));
      });
      await tab.check("planted", [DESKTOP]);
      await assert.rejects(tab.page.goto(`http://${managers[0]?.address ?? ""}:7377/`), /REFUSED/);
      for (const kind of [
        "axe button-name",
        "sideways",
        "CSP violation: style",
        "console: planted",
        "exception",
        "outside",
      ]) {
        await until(`"${kind}" is found`, () => [...tab.findings].some((it) => it.includes(kind)));
      }
      await tab.page.close();
      tab.findings.clear();
    },
  },
  {
    name: "one click leads from the overview to the error line of a crashing service",
    core: true,
    role: "viewer",
    async run(tab) {
      await tab.open("");
      const problem = tab.page.locator("[data-row]", { hasText: ERROR_LINE });
      await problem.getByRole("link", { name: "Logs" }).click();
      const line = tab.page.getByRole("log").getByText(ERROR_LINE).last();
      await until("the line is in view", () =>
        line.evaluate((it) => {
          const { x, y } = it.getBoundingClientRect();
          return it.contains(document.elementFromPoint(x + 4, y + 4));
        }),
      );
    },
  },
  {
    name: "each screen shows the site",
    core: true,
    async run(tab) {
      for (const [index, [name, path, text]] of (IS_FULL ? VIEWS : SCREENS).entries()) {
        await tab.open(path);
        await tab.sees(text, tab.page.getByRole("main"));
        await tab.check(name, IS_FULL ? undefined : [index % 2 ? PHONE : DESKTOP]);
      }
    },
  },
  {
    name: "a phone reaches the other screens through its bottom bar",
    async run(tab) {
      await tab.setLook(PHONE);
      await tab.open("");
      await tab.click("More");
      await tab.check("more", [PHONE]);
      await tab.dialog.getByRole("link", { name: "Volumes" }).click();
      await tab.page.getByRole("link", { name: "shop_orders" }).click();
      await tab.sees("No backup or snapshot");
      await tab.check("volume");
    },
  },
  {
    name: "the theme follows the system, and a chosen one applies before the application loads",
    async run(tab) {
      const ink = () => tab.page.evaluate(() => getComputedStyle(document.body).color);
      await tab.open("nodes");
      const light = await ink();
      await tab.setLook({ ...DESKTOP, theme: "dark" });
      assert.notEqual(await ink(), light);
      await tab.click("Light theme");
      await tab.page.route("**/app.js", (route) =>
        route.fulfill({ contentType: "text/javascript", body: "" }),
      );
      await tab.page.reload();
      assert.equal(await ink(), light);
    },
  },
];

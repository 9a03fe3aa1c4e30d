// Merged logs.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import type { Scenario } from "../harness/browser";
import { local } from "../harness/cluster";
import { addService, ERROR_LINE, LONG_NAME } from "../site/site";

export const logs: Scenario[] = [
  {
    name: "the logs of a stack are merged by time, with ended tasks, and can be downloaded",
    async run(tab) {
      await tab.open("logs?stack=default/shop");
      await tab.sees(ERROR_LINE);
      const [download] = await Promise.all([tab.page.waitForEvent("download"), tab.click("Download")]);
      const text = await readFile(await download.path(), "utf8");
      for (const part of ["@rack-1", "@rack-2", "@rack-3", "shop_db.1", ERROR_LINE])
        assert.ok(text.includes(part), part);
      // Lines that arrive while the log is followed are not sorted.
      const times = text
        .split("\n")
        .slice(0, 80)
        .map((line) => Date.parse(line.split(" ")[0] ?? ""));
      assert.deepEqual(
        times,
        times.toSorted((a, b) => a - b),
      );
    },
  },
  {
    name: "logs have colours and folded JSON, and name a missing node",
    async run(tab) {
      const log = tab.page.getByRole("log");
      const colourOf = (text: string) =>
        log
          .getByText(text)
          .last()
          .evaluate((it) => getComputedStyle(it).color);
      await tab.open(`logs?service=default/${LONG_NAME}`);
      assert.notEqual(await colourOf("INFO"), await colourOf("WARN"));
      assert.doesNotMatch(await log.innerText(), /\[\d+m/);
      await tab.open("logs?stack=default/warehouse");
      await tab.sees(/No answer from warehouse-gate-north/);
      await tab.open("logs?service=default/shop_api");
      await log.getByRole("button", { name: "Whole line" }).last().click();
      await tab.sees('"items": 2', log);
      await tab.check("logs-json");
    },
  },
  {
    name: "a long log follows, pauses on scrolling, and is searched on the nodes",
    async run(tab) {
      const log = tab.page.getByRole("log");
      const print = (text: string) => local.run(`swarm exec counter sh -c "echo $1 >>/tmp/lines"`, text);
      await addService("counter", "", "echo needle; seq 60000; : >>/tmp/lines; exec tail -f /tmp/lines");
      await tab.open("logs?service=default/counter&range=1h");
      await tab.sees(/^60000$/, log);
      await tab.sees(/^(49,9\d\d|50,000) lines/);
      assert.ok((await log.locator("time").count()) < 500, "only lines near the view are rendered");
      await print("followed");
      await tab.sees("followed", log);

      await log.hover();
      await tab.page.mouse.wheel(0, -300);
      await tab.sees("Paused");
      await print("held");
      await tab.sees("1 new line");
      assert.equal(await log.getByText("held").count(), 0);
      await tab.click("Follow");
      await tab.sees("held", log);

      await tab.field("Search logs").fill("NEEDLE");
      await tab.sees("needle", log.locator("mark"));
    },
  },
];

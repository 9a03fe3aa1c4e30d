// Names, labels, log lines and messages with markup, escapes, line breaks or 1 MB stay text.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { local } from "../harness/cluster";
import { IS_FULL } from "../harness/system";
import { DESKTOP, PHONE, type Tab } from "../harness/tab";
import { addService, CREATE, TOOLS } from "../site/site";

const MARKUP = `<img id=planted src=planted onerror=console.error(1)>`;
const ESCAPES = "\x1b]8;;javascript:planted\x07link\x1b]8;;\x07\x1b[2J\u202e";
const HOSTILE = `${MARKUP}"'></script>${ESCAPES}\r\n${"W".repeat(300)}`;
const MEGABYTE = "head -c 1000000 /dev/zero | tr '\\0' W; echo";

async function staysText(tab: Tab, name: string): Promise<void> {
  await tab.sees(MARKUP, tab.page.locator("dialog, main").last());
  assert.equal(await tab.page.locator("#planted, [href^=javascript]").count(), 0);
  await tab.check(`hostile-${name}`, IS_FULL ? [DESKTOP, PHONE] : [PHONE]);
}

async function visitAll(tab: Tab, views: Record<string, string>): Promise<void> {
  for (const [name, path] of Object.entries(views)) {
    await tab.open(path);
    await staysText(tab, name);
  }
}

export const badInput: Scenario[] = [
  {
    name: "hostile log lines, variables and labels of a failed service stay text",
    core: true,
    async run(tab) {
      const script = `${MEGABYTE}; printf '\\377\\0\\n'; echo "$TEXT"; echo '{"${MARKUP}":{"__proto__":1}}'; echo 'error: ${MARKUP}${ESCAPES}' >&2; exit 1`;
      await local.run(
        `${CREATE} -d --name hostile --restart-condition none -e "TEXT=$1" -l "note=$1" ${TOOLS} sh -c "$2"`,
        HOSTILE,
        script,
      );
      await visitAll(tab, {
        overview: "",
        logs: "logs?service=default/hostile",
        spec: "services/default/hostile/spec",
      });
    },
  },
  {
    name: "a hostile line of 1 MB can be searched and unfolded",
    async run(tab) {
      await addService("verbose", "", `printf '${MARKUP}'; ${MEGABYTE}; exec sleep 1d`);
      await tab.open(`logs?service=default/verbose&q=${encodeURIComponent(MARKUP)}`);
      await tab.click("Whole line");
      await tab.sees(/W{10000}/);
      await staysText(tab, "long-line");
    },
  },
  {
    name: "hostile labels, comments, contents and error messages stay text",
    async run(tab) {
      await local.run(
        `swarm node update --label-add "note=$1" rack-2
        swarm volume create -l "note=$1" hostile
        { echo "$1"; ${MEGABYTE}; } | head -c 400000 | swarm config create hostile -
        swarm access-token create --for user:support --description "$2"
        swarm alert silence --node rack-2 --for 1h --comment "$2"
        ${CREATE} -d --name ${"w".repeat(63)} --restart-condition none ${TOOLS} "$1"`,
        HOSTILE,
        MARKUP,
      );
      await visitAll(tab, {
        node: "nodes/rack-2",
        message: `services/default/${"w".repeat(63)}`,
        events: "activity/events?show=all&q=planted",
        alerts: "activity/alerts",
        silences: "activity/silences",
        tokens: "access/tokens",
        volume: "volumes/default/hostile",
      });
      await tab.open("resources/configs");
      await tab.click("hostile");
      await staysText(tab, "config");
    },
  },
  {
    name: "hostile names in a URL and in a pasted file stay text",
    async run(tab) {
      const name = encodeURIComponent(HOSTILE);
      await visitAll(tab, {
        "service-name": `services/default/${name}`,
        "node-name": `nodes/${name}?ns=${name}`,
      });
      for (const path of ["%E0%A4%A", "__proto__", "constructor/x"]) {
        await tab.open(path);
        await tab.sees("There is no such page");
      }
      await tab.open("deploy");
      await tab
        .field("File content")
        .fill(`name: x\nservices:\n  ${JSON.stringify(HOSTILE)}: { image: ${"w".repeat(1e6)} }`);
      await tab.click("Show plan");
      await tab.page.getByRole("alert").first().waitFor();
      await staysText(tab, "file");
    },
  },
];

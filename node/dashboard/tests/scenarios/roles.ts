// What each role sees, is offered, and never receives.

import assert from "node:assert/strict";
import { type Scenario, tokenOf } from "../harness/browser";
import { local } from "../harness/cluster";
import { IS_FULL } from "../harness/system";
import { DESKTOP, PHONE, type Tab } from "../harness/tab";
import { RECEIVER } from "../site/receiver";
import { CONFIDENTIAL, ERROR_LINE, type Role } from "../site/site";
import { SCREENS, VIEWS } from "../site/views";

const VALUES = [CONFIDENTIAL.variable, CONFIDENTIAL.config];
/** Parts of other namespaces that no visited URL contains. */
const FOREIGN = ["notebook", "research", "shop_db", "shop_orders", "user:on-call", ERROR_LINE.slice(0, 30)];
const OWN = ["newsletter.1"];
const EVERYTHING = [...VALUES, ...FOREIGN, ...OWN];
const READABLE = [...FOREIGN.filter((it) => !it.startsWith("user:")), ...OWN];
const ACTIONS = ["Scale", "Shell", "Edit spec", "Drain"];
const CORE_VIEWS = ["overview", "volumes", "events", "service-spec", "configs", "kubernetes-object"];

const EXPECTED: Record<Role, { gets: string[]; never: string[]; actions: string[] }> = {
  admin: { gets: EVERYTHING, never: [], actions: ACTIONS },
  owner: { gets: [...VALUES, ...READABLE, "user:campaigns"], never: [], actions: ACTIONS },
  editor: { gets: [...VALUES, ...READABLE], never: [], actions: ACTIONS },
  operator: { gets: READABLE, never: VALUES, actions: ["Scale", "Drain"] },
  viewer: { gets: READABLE, never: VALUES, actions: [] },
  metrics: { gets: ["rack-3"], never: [...VALUES, ERROR_LINE.slice(0, 30)], actions: [] },
  tenant: { gets: OWN, never: [...VALUES, ...FOREIGN], actions: ["Scale", "Shell", "Edit spec"] },
};

/** Visits the views, and returns all that was shown or received, also decoded from base64. */
async function tour(tab: Tab, role: Role): Promise<string> {
  const texts: Promise<string>[] = [];
  tab.page.on("requestfinished", (request) => {
    if (request.url().includes("/v1/"))
      texts.push(
        request
          .response()
          .then((it) => it?.text() ?? "")
          .catch(() => ""),
      );
  });
  for (const view of VIEWS.filter(([name]) => IS_FULL || CORE_VIEWS.includes(name))) {
    const [name, path] = view;
    await tab.open(path);
    texts.push(tab.page.content());
    if (IS_FULL && role !== "admin" && SCREENS.includes(view))
      await tab.check(`${role}-${name}`, [DESKTOP, PHONE]);
  }
  // The page's stream of events never ends, and it does not read the metrics.
  const headers = { Authorization: `Bearer ${await tokenOf(role)}`, "Swarm-Namespace": "*" };
  const events = `v1/events?since=${new Date(0).toISOString()}&until=${new Date().toISOString()}`;
  for (const path of [events, "metrics", "metrics/cluster", "v1/secrets"]) {
    const response = await fetch(`${tab.origin}/${path}`, { headers });
    assert.ok(response.ok || response.status === 403, `${path} has the status ${response.status}`);
    texts.push(response.text());
  }
  const text = (await Promise.all(texts)).join("\n");
  return text.replace(/"[\w+/]{20,}=*"/g, (it) => it + Buffer.from(it, "base64").toString());
}

async function offered(tab: Tab): Promise<string[]> {
  const labels: string[] = [];
  for (const path of ["services/marketing/newsletter/spec", "nodes/rack-1"]) {
    await tab.open(path);
    labels.push(...(await tab.page.locator("main :is(a, button)").allTextContents()));
  }
  return ACTIONS.filter((it) => labels.includes(it));
}

function scenarioOf(role: Role): Scenario {
  const { gets, never, actions } = EXPECTED[role];
  return {
    name: `the role ${role} gets only its data and its actions`,
    role,
    core: role === "viewer" || role === "tenant",
    async run(tab) {
      const text = await tour(tab, role);
      for (const part of gets) assert.ok(text.includes(part), `"${part}" is missing`);
      for (const part of [...never, CONFIDENTIAL.secret]) {
        const at = text.indexOf(part);
        assert.ok(at < 0, `"${part}" was sent: ${text.slice(at - 200, at + 100)}`);
      }
      assert.deepEqual(await offered(tab), actions);
    },
  };
}

export const roles: Scenario[] = [
  ...(Object.keys(EXPECTED) as Role[]).map(scenarioOf),
  {
    name: "the owner of a tenant has its own audit log and channels",
    role: "nobody",
    async run(tab) {
      const token = await local.run("swarm access-token create --for user:chief");
      await local.run("swarm grant add owner --to user:chief -n marketing");
      await tab.open("access/audit");
      await tab.signIn(token);
      await tab.sees("entries of the tenant marketing");
      await tab.sees("newsletter");
      await tab.check("tenant-audit");
      await tab.open("activity/channels");
      await tab.sees("This tenant has no channel");
      await tab.check("tenant-channels");
      await tab.click("Add channel");
      await tab.field("Name").fill("team");
      await tab.field("URL").fill(`${RECEIVER}/team`);
      await tab.sees("swarm -n marketing alert channel add team");
    },
  },
  {
    name: "a new grant takes effect in an open page",
    role: "nobody",
    async run(tab) {
      await tab.open("");
      await tab.signIn(await local.run("swarm access-token create --for user:trainee"));
      await tab.sees("You have no access yet");
      await tab.check("no-access");
      await local.run("swarm grant add viewer --to user:trainee");
      await tab.sees(ERROR_LINE);
    },
  },
];

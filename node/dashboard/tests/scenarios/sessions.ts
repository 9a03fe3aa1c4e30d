// Signing in and out.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { leader, local } from "../harness/cluster";
import { block, page } from "../harness/manual";
import { until } from "../harness/wait";
import { ERROR_LINE } from "../site/site";
import { enter, openShell } from "./terminal";

const MANUAL = page("docs/operate/dashboard.md");

export const sessions: Scenario[] = [
  {
    name: "a link signs in once, and signing out ends its session",
    core: true,
    role: "nobody",
    async run(tab) {
      const link = await local.run(block(MANUAL, "Opening it"));
      await tab.page.goto(link);
      await tab.sees(ERROR_LINE);
      await tab.settle();
      assert.doesNotMatch(tab.page.url(), /code/);
      assert.deepEqual(await tab.page.context().cookies(), []);
      const headers = {
        Authorization: `Bearer ${await tab.page.evaluate(() => localStorage.getItem("swarm.token") ?? "")}`,
      };
      const status = async () => (await fetch(`${tab.origin}/v1/nodes`, { headers })).status;
      assert.equal(await status(), 200);

      tab.failingRequests = /status of 401/;
      await tab.click("Sign out");
      await until("the session has ended", async () => (await status()) === 401);
      await tab.check("sign-in");
      await tab.page.goto(link);
      await tab.page.getByRole("alert").waitFor();
      await tab.check("sign-in-refused");
    },
  },
  {
    name: "a revoked token takes the data off the screen",
    role: "nobody",
    async run(tab) {
      const [token = ""] = (await local.run(block(MANUAL, "Giving others access"))).split("\n");
      await tab.open("logs?service=default/shop_payments");
      await tab.signIn(`${token}x`);
      await tab.page.getByRole("alert").waitFor();
      await tab.signIn(token);
      await tab.sees(ERROR_LINE);
      tab.failingRequests = /status of 401|ERR_/;
      await local.run("swarm access-token rm $(swarm access-token ls | awk '/user:wall/ { print $1 }')");
      await tab.sees("Your session has ended");
      assert.doesNotMatch(await tab.page.content(), /shop_/);
    },
  },
  {
    name: "an invitation from the page signs a new user in",
    async run(tab) {
      await tab.open("access/users");
      await tab.click("Invite user");
      await tab.field("Name").fill("guest");
      await tab.click("Invite", tab.dialog);
      const code = await tab.dialog.getByText(/^SWMCTX/).innerText();
      await tab.check("invitation");
      await tab.click("Done");
      await tab.page.goto("about:blank");
      tab.origin = local.apiPort;
      await tab.open("");
      await tab.signIn(code);
      await tab.sees("guest", tab.page.getByRole("navigation"));
    },
  },
  {
    name: "the API port of another manager serves the page and a shell",
    role: "nobody",
    async run(tab) {
      const link = await (await leader()).run("swarm dashboard --tls");
      tab.origin = new URL(link).origin;
      await tab.page.goto(link);
      await tab.sees(ERROR_LINE);
      await openShell(tab, "default/shop_db");
      await enter(tab, "cat /etc/image");
      await tab.sees("postgres:17");
    },
  },
];

// Shells in tasks.

import { newToken, type Scenario } from "../harness/browser";
import { local } from "../harness/cluster";
import { PHONE, type Tab } from "../harness/tab";
import { until } from "../harness/wait";
import { addService } from "../site/site";

export async function openShell(tab: Tab, service: string): Promise<void> {
  await tab.open(`services/${service}`);
  await tab.follow(() => tab.page.getByRole("link", { name: "Shell", exact: true }).click());
}

export async function enter(tab: Tab, command: string): Promise<void> {
  await tab.sees("Connected");
  await tab.page.getByRole("textbox").pressSequentially(`${command}\n`);
}

export const terminal: Scenario[] = [
  {
    name: "a shell on another node runs commands, follows the window's size, and ends",
    core: true,
    async run(tab) {
      await addService("remote", "--constraint node.hostname==rack-3");
      await openShell(tab, "default/remote");
      await enter(tab, "ps; stty size");
      await tab.sees(/^\d+ 1\d\d\s*$/);
      await tab.check("terminal");
      await tab.setLook(PHONE);
      await until("the shell knows the new size", async () => {
        await enter(tab, "stty size");
        return tab.page.getByText(/^\d+ [34]\d\s*$/).count();
      });
      await enter(tab, "exit 3");
      await tab.sees("exit code 3");
      await tab.click("Reconnect");
      await tab.sees("Connected");
    },
  },
  {
    name: "a shell opens in a sidecar",
    async run(tab) {
      await openShell(tab, "intranet/wiki.intranet");
      await enter(tab, "cat /etc/image");
      await tab.sees("nginx:1.27");
      await tab.field("Container").selectOption("indexer");
      await tab.page.getByText("nginx:1.27").first().waitFor({ state: "hidden" });
      await enter(tab, "cat /etc/image");
      await tab.sees("tools:1.8");
    },
  },
  {
    name: "an image without a shell gets an explanation",
    async run(tab) {
      await addService("distroless");
      await local.run("swarm exec distroless busybox rm /bin/sh");
      await openShell(tab, "default/distroless");
      await tab.sees("This image has no shell");
      await tab.check("terminal-no-shell");
    },
  },
  {
    name: "a shell ends when its user is removed",
    role: "nobody",
    async run(tab) {
      tab.failingRequests = /status of 401|ERR_/;
      const token = await newToken("agency");
      await local.run("swarm grant add editor -n marketing --to user:agency");
      await tab.open("");
      await tab.signIn(token);
      await tab.sees("Live");
      const list = tab.page;
      await openShell(tab, "marketing/newsletter");
      // The other tab would sign out, which also ends the shell.
      await list.close();
      await enter(tab, "cat /etc/image");
      await tab.sees("marketing:1");
      await local.run("swarm user rm agency");
      await tab.sees("Ended");
    },
  },
];

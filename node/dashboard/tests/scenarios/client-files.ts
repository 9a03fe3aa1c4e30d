// The downloads for kubectl and docker, used with those programs.

import assert from "node:assert/strict";
import { join } from "node:path";
import { type Scenario, newToken } from "../harness/browser";
import { local } from "../harness/cluster";
import { SCRATCH, shell } from "../harness/system";
import type { Tab } from "../harness/tab";
import { until } from "../harness/wait";
import { CERTIFICATE, PROXY, startFront } from "../site/front";
import { USERS } from "../site/site";

/** Saves the file, and runs the commands that the page then shows. Returns their output, and the server. */
export async function download(tab: Tab, noun: string, prefix = "", user?: string) {
  await tab.click(`Download ${noun}`);
  if (user) await tab.field("User").selectOption(user);
  await tab.sees("Equivalent command");
  await tab.check(`download-${noun.replace(" ", "-")}`);
  const [file] = await Promise.all([tab.page.waitForEvent("download"), tab.click("Download", tab.dialog)]);
  await file.saveAs(join(SCRATCH, file.suggestedFilename()));
  await tab.sees("private");
  await tab.check(`downloaded-${noun.replace(" ", "-")}`);
  const server = await tab.dialog.getByText(/:\d{4}/).innerText();
  const commands = await tab.dialog.locator(".command code").allTextContents();
  await tab.click("Done");
  return { server, output: await shell(`rm -rf .docker; ${prefix}\n${commands.join("\n")}`) };
}

const KUBECTL = "kubectl --kubeconfig swarm.kubeconfig";
const DOCKER = "docker --context swarm";

export const clientFiles: Scenario[] = [
  {
    name: "a tenant's kubeconfig and Docker context have its rights, until they are revoked",
    core: true,
    role: "tenant",
    async run(tab) {
      await tab.open("access/tokens");
      for (const noun of ["kubeconfig", "Docker context"]) {
        const { output } = await download(tab, noun);
        assert.match(output, /newsletter/);
        assert.doesNotMatch(output, /shop_/);
      }
      await assert.rejects(shell(`${KUBECTL} get pods -n research`), /Forbidden/);
      await assert.rejects(shell(`${DOCKER} swarm update --task-history-limit 3`), /outside of the tenant/);
      await tab.click(/^Revoke key/, tab.row("Docker context"));
      await tab.click("Revoke", tab.dialog);
      await until("the key is refused", () => shell(`! ${DOCKER} service ls`).then(() => true));
    },
  },
  {
    name: "behind a proxy, kubectl goes through the proxy, and docker to a manager",
    role: "nobody",
    async run(tab) {
      await startFront();
      tab.origin = PROXY;
      await tab.open("access/tokens");
      await tab.signIn(await newToken(USERS.viewer));
      const kube = await download(tab, "kubeconfig", `export SSL_CERT_FILE=${CERTIFICATE}`);
      assert.equal(`https://${kube.server}`, PROXY);
      assert.match(kube.output, /shop.web/);
      await assert.rejects(shell(`SSL_CERT_FILE=${CERTIFICATE} ${KUBECTL} get secrets`), /Forbidden/);
      const docker = await download(tab, "Docker context");
      assert.match(docker.server, /^10\.0\.0\.\d:2377$/);
      assert.match(docker.output, /shop_web/);
      await tab.open("kubernetes/deployments.apps/intranet/wiki");
      await tab.sees("value: (hidden)");
    },
  },
  {
    name: "root chooses the account of a kubeconfig",
    role: "nobody",
    async run(tab) {
      await tab.page.goto(await local.run("swarm dashboard"));
      await tab.page.getByRole("link", { name: "Kubernetes" }).click();
      await download(tab, "kubeconfig", "", `user:${USERS.operator}`);
      assert.match(await shell(`${KUBECTL} auth whoami`), /on-call/);
    },
  },
];

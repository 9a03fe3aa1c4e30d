// Kubernetes objects: their lists, their YAML, and the kinds that each role gets.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Scenario, tokenOf } from "../harness/browser";
import { local } from "../harness/cluster";
import { SCRATCH, shell } from "../harness/system";
import type { Tab } from "../harness/tab";
import { CONFIDENTIAL, type Role } from "../site/site";

/** Values that a careless writer of YAML would change. */
const AWKWARD = {
  words: [
    "no",
    "On",
    "null",
    "~",
    "1",
    "1e3",
    "0x1f",
    "2026-01-01",
    "1:20",
    "",
    " a",
    "a ",
    "a: b",
    "a:",
    "a #b",
  ],
  signs: ["- a", "*a", "&a", "!a", "[a]", "{a}", "'", '"', "\\", "<b>é😀", "a\u2028b", "\u0085\u007f\ufeff"],
  lines: ["a\nb", "a\nb\n", "a\n\n", "\na", " a\nb", "a\n \n\tb", "a\r\nb", "a\n---\n# b", "a\nb "],
  shapes: [[], {}, [[1, [2.5]], { a: [{ b: "c\nd", e: false }] }]],
  keys: { "<<": { a: 1 }, y: 1, "": 2, "a: b": 3, ["k".repeat(1100)]: { a: 4 } },
};

const version = (name: string) => ({
  name,
  served: true,
  storage: name === "v1",
  additionalPrinterColumns: [{ name: "Colour", type: "string", jsonPath: ".spec.colour" }],
  schema: { openAPIV3Schema: { type: "object", "x-kubernetes-preserve-unknown-fields": true } },
});
const DEFINITION = {
  apiVersion: "apiextensions.k8s.io/v1",
  kind: "CustomResourceDefinition",
  metadata: { name: "widgets.shop.example" },
  spec: {
    group: "shop.example",
    scope: "Namespaced",
    names: { plural: "widgets", kind: "Widget" },
    versions: ["v1beta1", "v1"].map(version),
  },
};

async function kubectl(command: string, input: string): Promise<string> {
  writeFileSync(join(SCRATCH, "input"), input);
  const options = `-s ${local.apiPort} --insecure-skip-tls-verify --token $1`;
  return shell(`kubectl ${options} ${command} -f input`, await tokenOf("admin"));
}

const kinds = (tab: Tab) => tab.field("Kind").locator("option").allTextContents();

function visitsOf(role: Role, has: string[], lacks: string[]): Scenario {
  return {
    name: `the role ${role} can list each kind that it is offered`,
    role,
    async run(tab) {
      await tab.open("kubernetes");
      const offered = await kinds(tab);
      assert.deepEqual(
        [...has, ...lacks].filter((it) => offered.includes(it)),
        has,
      );
      // A refused request is a finding.
      for (const label of offered) {
        await tab.field("Kind").selectOption({ label });
        await tab.settle();
        if (role === "tenant") assert.doesNotMatch(await tab.page.content(), /wiki|shop_|research/, label);
      }
    },
  };
}

export const kubernetes: Scenario[] = [
  {
    name: "a custom resource has its columns, and YAML that kubectl reads back unchanged",
    core: true,
    async run(tab) {
      const spec = { colour: "green", ...AWKWARD };
      const metadata = { name: "gadget", namespace: "intranet" };
      await kubectl("create", JSON.stringify(DEFINITION));
      await kubectl(
        "create",
        JSON.stringify({ apiVersion: "shop.example/v1", kind: "Widget", metadata, spec }),
      );
      await tab.open("kubernetes");
      await tab.field("Kind").selectOption({ label: "Widget (shop.example)" });
      await tab.sees("green", tab.row("gadget"));
      await tab.check("kubernetes-custom");
      await tab.page.getByRole("link", { name: "gadget" }).click();
      await tab.sees("apiVersion: shop.example/v1 kind: Widget");
      await tab.check("kubernetes-yaml");
      const yaml = (await tab.page.locator("pre").textContent()) ?? "";
      const read = JSON.parse(await kubectl("create --dry-run=client -o json", yaml)) as { spec: unknown };
      assert.deepEqual(read.spec, spec);

      await kubectl("delete", yaml);
      await tab.sees("This Widget does not exist");
      await tab.open("kubernetes?ns=marketing");
      await tab.sees("There is no Widget in marketing");
    },
  },
  {
    name: "the values of a Secret do not reach the browser",
    core: true,
    async run(tab) {
      const answer = tab.page.waitForResponse(/secrets\?fieldSelector/);
      await tab.open("kubernetes/secrets/intranet/wiki-session");
      await tab.sees("key: (hidden)");
      await tab.check("kubernetes-hidden");
      const text = await (await answer).text();
      for (const value of [CONFIDENTIAL.secret, btoa(CONFIDENTIAL.secret)]) assert.ok(!text.includes(value));
    },
  },
  {
    name: "the palette finds a Kubernetes Service",
    role: "viewer",
    async run(tab) {
      await tab.open("");
      await tab.click("Search");
      await tab.page.getByRole("combobox", { name: /Find/ }).fill("wiki kubernetes");
      await tab.dialog.getByRole("option").click();
      await tab.sees("kind: Service");
    },
  },
  visitsOf("admin", ["Secret", "ClusterRole"], []),
  visitsOf("viewer", ["Pod", "PersistentVolume"], ["Secret", "Role"]),
  visitsOf("metrics", ["Node"], ["Pod"]),
  visitsOf("tenant", ["Pod", "Secret", "StorageClass"], ["PersistentVolume", "Role"]),
];

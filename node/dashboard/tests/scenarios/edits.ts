// An edit of a service loses no field, and no change of somebody else.

import assert from "node:assert/strict";
import type { Scenario } from "../harness/browser";
import { local } from "../harness/cluster";
import { addService, running } from "../site/site";

const specOf = async (name: string) => (await local.api<{ Spec: object }>(`/v1/services/${name}`)).Spec;

export const edits: Scenario[] = [
  {
    name: "a conflict shows both sides, and an operator's edit keeps all other fields",
    core: true,
    role: "operator",
    async run(tab) {
      await addService(
        "mailer",
        "-e PASSWORD=hidden-from-operators --secret db-password --ulimit nofile=512 --ulimit core=-1 --cap-drop ALL",
      );
      await tab.open("services/default/mailer");
      await tab.click("Scale");
      await tab.field("Replicas").fill("2");
      await tab.sees("mailer=2", tab.dialog);
      await local.run("swarm service update -d --label-add team=messaging mailer");
      const theirs = await specOf("mailer");
      await tab.click("Scale", tab.dialog);
      await tab.sees("messaging", tab.dialog);
      await tab.settle();
      await tab.check("conflict");
      assert.deepEqual(await specOf("mailer"), theirs);

      await tab.click("Scale", tab.dialog);
      await running("mailer", 2);
      assert.deepEqual(await specOf("mailer"), { ...theirs, Mode: { Replicated: { Replicas: 2 } } });
      await tab.open("activity/events?q=mailer");
      await tab.sees("on-call", tab.page.getByRole("table"));
    },
  },
  {
    name: "an edit of a service from a file has a warning",
    async run(tab) {
      await tab.open("services/default/shop_web");
      await tab.click("Scale");
      await tab.field("Replicas").fill("6");
      await tab.sees("shop_web.6", tab.dialog);
      await tab.sees("The next deployment undoes this edit", tab.dialog);
      await tab.check("plan");
    },
  },
  {
    name: "a tenant learns from the plan that an edit exceeds the quota",
    role: "tenant",
    async run(tab) {
      tab.failingRequests = /status of 4\d\d.*\/v1\/plan/;
      await tab.open("services/marketing/newsletter");
      await tab.click("Scale");
      await tab.field("Replicas").fill("100");
      await tab.sees("quota", tab.dialog);
      assert.ok(await tab.button("Scale", tab.dialog).isDisabled());
      await tab.check("plan-refused");
    },
  },
];

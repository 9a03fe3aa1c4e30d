// Edits of a service's spec. An edit patches the complete spec, and is written only onto the version that was planned.
import { type Api, get, hasCode, post } from "../api/client";
import type { Service, Spec } from "../api/types";
import { diff } from "../lib/patch";
import { Conflict, type Difference, forecast } from "./change";

export const differences = (from: unknown, to: unknown): Difference[] =>
  diff(from, to).map((edit) => ({ Field: edit.path.join("."), From: edit.from, To: edit.to }));

export function fileWarning({ Stack, Set, Resource }: Service): string | undefined {
  const source = Stack ? `the stack ${Stack}` : Set ? `the set ${Set}` : Resource;
  return source
    ? `This service comes from the file of ${source}. The next deployment undoes this edit.`
    : undefined;
}

/** Returns the planner for one dialog. It keeps the spec that the user has seen, which may be given as `seen`. */
export function specPlanner(service: Service, seen?: Spec) {
  const [path, namespace] = [`services/${service.ID}`, service.Namespace];
  const load = () => get<Api["ServiceEntry"]>(path, { namespace });

  async function versionOf(base: Spec): Promise<number> {
    const current = await load();
    seen = current.Spec;
    const theirs = differences(base, current.Spec);
    if (theirs.length > 0) throw new Conflict(theirs);
    return current.Meta.Version;
  }

  async function write(base: Spec, body: Spec) {
    const attempt = async () =>
      post(`${path}/update`, { namespace, body, query: { version: await versionOf(base) } });
    return attempt().catch((error: unknown) => {
      if (hasCode(error, "version_conflict")) return attempt();
      throw error;
    });
  }

  return async (edit: (spec: Spec) => Spec) => {
    const base = (seen ??= (await load()).Spec);
    const spec = edit(base);
    const changed = differences(base, spec);
    return {
      spec,
      differences: changed,
      effect: changed.length === 0 ? "Nothing has changed yet." : undefined,
      forecast:
        changed.length === 0
          ? undefined
          : await forecast(namespace, { UpdateService: { Service: service.ID, Spec: spec } }),
      apply: () => write(base, spec),
    };
  };
}

// A service's spec, as an outline of the fields that are set, or complete as JSON.
import type { ComponentChildren } from "preact";
import type { Api } from "../../api/client";
import type { Service } from "../../api/types";
import { editSpec, mayEdit } from "../../changes/services";
import { clip } from "../../lib/format";
import { isRecord } from "../../lib/patch";
import { param } from "../../state/route";
import { ActionButton } from "../../ui/actions";
import { Segments } from "../../ui/controls";
import { Loaded } from "../../ui/states";
import { useDetails } from "./data";

/** Variants that say something although they are empty. */
const MARKERS = ["Global", "GlobalJob", "Unconfined"];

function isSet([key, value]: [string, unknown]): boolean {
  if (MARKERS.includes(key)) return true;
  if (typeof value === "object" && value !== null) return Object.entries(value).some(isSet);
  return value !== null && value !== false;
}

function outline(value: unknown, indent: string): ComponentChildren {
  if (Array.isArray(value) && value.some(isRecord))
    return value.map((item, index) => [index > 0 && `\n${indent}`, "- ", outline(item, `${indent}  `)]);
  if (!isRecord(value))
    return clip(
      typeof value === "string" && /^[^\p{C}]+$/u.test(value) ? value : JSON.stringify(value),
      2000,
    );
  return Object.entries(value)
    .filter(isSet)
    .map(([key, it], index) => [
      index > 0 && `\n${indent}`,
      <span class="ansi-blue">{clip(key)}:</span>,
      [it].flat().some(isRecord) && !MARKERS.includes(key) ? `\n${indent}  ` : " ",
      outline(it, `${indent}  `),
    ]);
}

export function SpecView({ service }: { service: Service }) {
  return (
    <Loaded query={useDetails<Api["ServiceEntry"]>(service, "")}>
      {({ Spec }) => (
        <>
          <div class="toolbar">
            <Segments
              label="Form"
              name="form"
              choices={[
                ["", "Outline"],
                ["json", "Complete JSON"],
              ]}
            />
            <span class="end">
              <ActionButton action={mayEdit(service) && editSpec(service, Spec)} />
            </span>
          </div>
          <pre class="card source" tabIndex={0}>
            {param("form") ? clip(JSON.stringify(Spec, null, 2), 200_000) : outline(Spec, "")}
          </pre>
        </>
      )}
    </Loaded>
  );
}

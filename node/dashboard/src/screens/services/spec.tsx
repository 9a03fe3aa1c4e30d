// A service's spec, as an outline of the fields that are set, or complete as JSON.
import type { ComponentChildren } from "preact";
import type { Api } from "../../api/client";
import type { Service } from "../../api/types";
import { editSpec, mayEdit } from "../../changes/services";
import { bytes, clip } from "../../lib/format";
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

function show(key: string, value: unknown): string {
  if (typeof value === "number" && key === "Mode") return `0${value.toString(8)}`;
  if (typeof value === "number" && key.endsWith("Bytes")) return bytes(value);
  return clip(typeof value === "string" && /^[^\p{C}]+$/u.test(value) ? value : JSON.stringify(value), 2000);
}

/** Variables often hold passwords, so only the complete JSON shows their values. */
function outline(record: object, isMasked = false): ComponentChildren {
  function field([key, value]: [string, unknown]) {
    const parts = [value].flat().filter(isRecord);
    return (
      <li>
        <span class="ansi-blue">{clip(key)}: </span>
        {parts.length > 0
          ? parts.map((part) => outline(part, key === "Env"))
          : isMasked
            ? "••••••"
            : show(key, value)}
      </li>
    );
  }
  return <ul>{Object.entries(record).filter(isSet).map(field)}</ul>;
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
          <div class="card source mono outline" tabIndex={0}>
            {param("form") ? clip(JSON.stringify(Spec, null, 2), 200_000) : outline(Spec)}
          </div>
        </>
      )}
    </Loaded>
  );
}

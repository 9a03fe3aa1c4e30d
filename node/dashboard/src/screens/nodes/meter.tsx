// How much of a node is used, beside how much is reserved.
import type { Node, Usage } from "../../api/types";
import { bytes, cores, percent } from "../../lib/format";
import { reservedOn } from "../../state/cluster";
import { Bar } from "../../ui/status";
import { None } from "../../ui/text";

interface Load {
  used?: number | null;
  reserved?: number;
  total?: number | null;
  format: (value: number) => string;
}

export function loadOf(node: Node, usage?: Usage) {
  const sample = usage?.Nodes.find((it) => it.NodeID === node.ID);
  const [reserved, all] = [reservedOn(node), node.Description.Resources];
  return {
    cpu: {
      used: sample?.CPUMilli,
      reserved: reserved?.CPUMilli,
      total: sample?.CPUTotalMilli ?? all.CPUMilli,
      format: cores,
    },
    memory: {
      used: sample?.Memory,
      reserved: reserved?.MemoryBytes,
      total: sample?.MemoryTotal ?? all.MemoryBytes,
      format: bytes,
    },
    disk: { used: sample?.Disk, total: sample?.DiskTotal, format: bytes },
    temperature: sample?.Celsius == null ? undefined : `${Math.round(sample.Celsius)} °C`,
  };
}

export function inBrief({ cpu, memory }: ReturnType<typeof loadOf>): string {
  return Object.entries({ CPU: cpu, memory })
    .flatMap(([name, { used, total }]) => (used != null && total ? `${name} ${percent(used / total)}` : []))
    .join(" · ");
}

/** With a title, the meter is small and shows only the use. */
export function Meter({ title, used, reserved, total, format }: Load & { title?: string }) {
  if (!total && !title) return <None />;
  const share = (value?: number | null) => (total ? Math.min((value ?? 0) / total, 1) : 0);
  const amounts = Object.entries({ used, reserved, "in total": total }).flatMap(([word, value]) =>
    value == null ? [] : `${format(value)} ${word}`,
  );
  const rest = reserved === undefined ? `of ${format(total ?? 0)}` : `${percent(share(reserved))} reserved`;
  return (
    <span class="meter digits" data-tip={amounts.join(", ") || undefined}>
      <span>
        {title && <span class="muted">{title}</span>}
        {used == null ? <None /> : <span>{percent(share(used))}</span>}
        {!title && <span class="muted">{rest}</span>}
      </span>
      <Bar share={share(used)} mark={title ? undefined : share(reserved)} />
    </span>
  );
}

// Is there room?
import { addNode, nodeActions } from "../../changes/nodes";
import { count, number } from "../../lib/format";
import { nodeLink } from "../../model/links";
import { nodeRole, nodeState } from "../../model/states";
import { isCompact } from "../../state/browser";
import { nodeName, nodes, tasksByNode } from "../../state/cluster";
import { can } from "../../state/session";
import { seesUsage, useUsage } from "../../state/usage";
import { ActionButton, Menu } from "../../ui/actions";
import { Filter } from "../../ui/controls";
import { Header } from "../../ui/layout";
import { Status } from "../../ui/status";
import { Table } from "../../ui/table";
import { Name, None, Note, pairs } from "../../ui/text";
import { Meter, inBrief, loadOf } from "./meter";

export function NodesScreen() {
  const usage = useUsage();
  const ready = nodes.value.filter((it) => it.Status.Reachability === "ready");
  const voters = nodes.value.filter((it) => it.Voter).length;
  const spare = ready.filter((it) => it.Voter).length - Math.floor(voters / 2) - 1;
  const margin =
    spare > 0
      ? `${count(ready.filter((it) => it.Voter).length, "voter")} up, of which ${spare} may fail`
      : spare === 0
        ? "the quorum has no manager to spare"
        : "no quorum";
  const tasksOn = (id: string) => tasksByNode.value.get(id)?.length ?? 0;
  return (
    <>
      <Header title="Nodes" subtitle={`${ready.length} of ${nodes.value.length} ready · ${margin}`}>
        <ActionButton action={addNode()} primary />
      </Header>
      <div class="stack">
        <div class="toolbar">
          <Filter label="Filter nodes" />
        </div>
        <Table
          label="Nodes"
          rows={nodes.value}
          rowKey={(it) => it.ID}
          open={nodeLink}
          empty={null}
          text={(it) =>
            [
              nodeName(it),
              it.Status.Addr,
              it.Spec.Role,
              nodeRole(it),
              nodeState(it).word,
              ...pairs(it.Spec.Labels),
            ].join(" ")
          }
          columns={[
            { title: "Name", cell: (it) => <Name text={nodeName(it)} href={nodeLink(it)} /> },
            { title: "State", width: 112, compact: "beside", cell: (it) => <Status {...nodeState(it)} /> },
            {
              title: "Role",
              width: 80,
              compact: "below",
              cell: (it) => <span data-tip={it.Voter ? "Votes" : "Does not vote"}>{nodeRole(it)}</span>,
            },
            can("list pods", "*") && {
              title: "Tasks",
              width: 52,
              numeric: true,
              cell: (it) => number(tasksOn(it.ID)),
            },
            isCompact.value && {
              title: "Use",
              compact: "below",
              cell: (it) => <Note text={inBrief(loadOf(it, usage))} />,
            },
            seesUsage() && { title: "CPU", width: 176, cell: (it) => <Meter {...loadOf(it, usage).cpu} /> },
            seesUsage() && {
              title: "Memory",
              width: 160,
              cell: (it) => <Meter {...loadOf(it, usage).memory} />,
            },
            seesUsage() && {
              title: "Disk",
              width: 140,
              wideOnly: true,
              cell: (it) => <Meter {...loadOf(it, usage).disk} />,
            },
            !!usage?.Nodes.some((it) => it.Celsius != null) && {
              title: "Temp.",
              width: 56,
              wideOnly: true,
              cell: (it) => loadOf(it, usage).temperature ?? <None />,
            },
            {
              title: "Version",
              width: 68,
              wideOnly: true,
              cell: (it) => <Note text={it.Description.Version} />,
            },
          ]}
          actions={{
            count: 1,
            cell: (it) => <Menu quiet label={`Actions for ${nodeName(it)}`} actions={nodeActions(it)} />,
          }}
        />
      </div>
    </>
  );
}

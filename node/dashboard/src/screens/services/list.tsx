// What runs, and how well?
import { Container, Box, Folder, Layers, Rocket } from "lucide-preact";
import type { History, Service } from "../../api/types";
import { serviceActions } from "../../changes/services";
import { CPU, MEMORY } from "../../charts/charts";
import type { Figure } from "../../charts/plot";
import { Sparkline } from "../../charts/sparkline";
import { swarmIn } from "../../lib/command";
import { compare, count, imageName, number } from "../../lib/format";
import { LogsLink, NamespaceTag, ShellLink, serviceLink } from "../../model/links";
import { isJob, isLongRunning, serviceState } from "../../model/states";
import { isCompact, isPhone } from "../../state/browser";
import { problemsByTarget, services } from "../../state/cluster";
import { link, namespace, param } from "../../state/route";
import { can } from "../../state/session";
import { SPARKLINES, newest, pointsOf, useHistory } from "../../state/usage";
import { Menu } from "../../ui/actions";
import { Filter, Segments } from "../../ui/controls";
import { Header } from "../../ui/layout";
import { Empty, NoMatch } from "../../ui/states";
import { Status } from "../../ui/status";
import { type Column, Table } from "../../ui/table";
import { Name, None, Time } from "../../ui/text";

/** Sorts stacks first, then namespaces, then standalone containers. */
const groupOf = (it: Service) => `${it.Stack ? `1 ${it.Stack}` : it.Standalone ? "3" : "2"} ${it.Namespace}`;

function heading({ Stack, Namespace, Standalone }: Service, members: Service[]) {
  const [Icon, name, kind] = Stack
    ? [Layers, Stack, "Stack"]
    : Standalone
      ? [Container, "Containers", "Standalone"]
      : [Folder, Namespace, "Namespace"];
  return (
    <>
      <Icon class="muted" />
      <Name text={name} />
      {kind !== "Namespace" && <NamespaceTag name={Namespace} />}
      <span class="label muted grow line">
        {kind}
        {Stack && ` · ${count(members.length, "service")}`}
      </span>
      {Stack && can("get pods/log", Namespace) && (
        <a class="link" href={link(["logs"], { stack: `${Namespace}/${Stack}` })}>
          Stack logs
        </a>
      )}
    </>
  );
}

function usageColumn(
  { title, metric, format, floor }: Figure,
  width: number,
  history?: History,
): Column<Service> {
  function cell(service: Service) {
    const points = pointsOf(history, metric, service.ID);
    const value = newest(points);
    return value === undefined ? (
      <None />
    ) : (
      <>
        {format(value)}
        <Sparkline points={points} floor={floor} />
      </>
    );
  }
  return { title, width, cell, numeric: true, wideOnly: true };
}

function Details({ service }: { service: Service }) {
  const { RunStatus: run, NextRunAt: next, Image: image, Ports: ports } = service;
  if (isJob(service))
    return (
      <span class="line muted">
        {run ? (
          <>
            Ran <Time at={run.StartedAt} />
          </>
        ) : (
          "No run yet"
        )}
        {next && (
          <>
            {" "}
            · next <Time at={next} />
          </>
        )}
      </span>
    );
  const name = image ? imageName(image) : "Host program";
  const port = ports.find((it) => it.PublishedPort)?.PublishedPort;
  return (
    <>
      <span class="row muted">
        <Name text={name.replace(/^[^/]*[.:][^/]*\//, "")} />
      </span>
      {port && (
        <span class="tag">
          :{port}
          {ports.length > 1 && ` +${ports.length - 1}`}
        </span>
      )}
    </>
  );
}

export function NoServices() {
  return (
    <Empty
      icon={Box}
      text="No service runs here yet."
      command={swarmIn(namespace.value, "service", "create", "--name", "web", "nginx")}
    />
  );
}

export function ServicesScreen() {
  const history = useHistory(SPARKLINES, namespace.value || "*").data;
  const [all, show] = [services.value, param("show")];
  const shown = all.filter((it) =>
    show === "problems" ? problemsByTarget.value.has(it.ID) : show !== "jobs" || isJob(it),
  );
  const amounts = {
    service: all.filter(isLongRunning),
    job: all.filter(isJob),
    container: all.filter((it) => it.Standalone),
  };
  const subtitle = Object.entries(amounts)
    .filter(([, it]) => it.length > 0)
    .map(([noun, it]) => count(it.length, noun));
  return (
    <>
      <Header title="Services" subtitle={subtitle.join(" · ")}>
        {can("create deployments", "*") && (
          <a class="button primary" href={link(["deploy"])}>
            <Rocket />
            Deploy
          </a>
        )}
      </Header>
      <div class="stack">
        <div class="toolbar">
          <Filter label="Filter services" />
          <Segments
            label="Show"
            name="show"
            choices={[
              ["", "All"],
              ["problems", "Problems"],
              ["jobs", "Jobs"],
            ]}
          />
        </div>
        <Table
          label="Services"
          rows={shown.sort((a, b) => compare(groupOf(a), groupOf(b)))}
          rowKey={(it) => it.ID}
          text={(it) =>
            [it.Name, it.Namespace, it.Stack, imageName(it.Image ?? ""), serviceState(it).word].join(" ")
          }
          open={serviceLink}
          groups={{ of: groupOf, heading }}
          empty={all.length > 0 ? <NoMatch /> : <NoServices />}
          columns={[
            { title: "Name", cell: (it) => <Name text={it.Name} href={serviceLink(it)} /> },
            { title: "State", width: 136, compact: "beside", cell: (it) => <Status {...serviceState(it)} /> },
            {
              title: "Ready",
              width: 80,
              numeric: true,
              compact: "below",
              cell: (it) =>
                isLongRunning(it) ? (
                  <span>
                    {it.Ready}
                    <span class="muted">
                      /{it.Desired}
                      {isCompact.value && " ready"}
                    </span>
                  </span>
                ) : (
                  <None />
                ),
            },
            { title: "Image or run", compact: "below", cell: (it) => <Details service={it} /> },
            usageColumn(CPU, 116, history),
            usageColumn(MEMORY, 140, history),
            {
              title: "Restarts",
              width: 76,
              numeric: true,
              cell: (it) => (it.Restarts > 0 ? number(it.Restarts) : <None />),
            },
          ]}
          actions={
            isPhone.value
              ? { count: 1, cell: (it) => <LogsLink service={it} /> }
              : {
                  count: 3,
                  cell: (it) => (
                    <>
                      <ShellLink service={it} />
                      <LogsLink service={it} />
                      <Menu quiet label={`Actions for ${it.Name}`} actions={serviceActions(it)} />
                    </>
                  ),
                }
          }
        />
      </div>
    </>
  );
}

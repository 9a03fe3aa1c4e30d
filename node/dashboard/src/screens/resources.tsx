// What uses this network, config, secret or image?
import { FileText, KeyRound, Network as NetworkIcon, Package } from "lucide-preact";
import { type Api, get, read } from "../api/client";
import type { Network } from "../api/types";
import { createContent, updateContent } from "../changes/contents";
import { showDetails } from "../changes/dialog";
import { swarmIn } from "../lib/command";
import { fromBase64 } from "../lib/files";
import { bytes, clip, compare, imageName } from "../lib/format";
import { ServiceNames } from "../model/links";
import { services, tasks, thisNode } from "../state/cluster";
import { useQuery } from "../state/query";
import { namespace, route } from "../state/route";
import { can, namespacesWith } from "../state/session";
import { Header, Tabs } from "../ui/layout";
import { List } from "../ui/list";
import { Empty } from "../ui/states";
import { Notice } from "../ui/status";
import { Name, None, Note, Time } from "../ui/text";
import { Objects } from "./objects";

type Config = Api["Config"];

const command = (...words: string[]) => swarmIn(namespace.value, ...words);
const isReadable = (config: Config) => can("get values", config.Spec.Namespace ?? "default");

function showConfig(config: Config) {
  const text = () => new TextDecoder().decode(fromBase64(config.Spec.Data));
  showDetails(
    `Config ${config.Spec.Name}`,
    isReadable(config) ? (
      <pre class="card source" tabIndex={0}>
        {clip(text(), 100_000)}
      </pre>
    ) : (
      <Notice tone="idle">Your role does not allow reading the content of configs.</Notice>
    ),
  );
}

function Networks() {
  return (
    <Objects<Network>
      kind="network"
      empty={
        <Empty
          icon={NetworkIcon}
          text="There are no networks yet."
          command={command("network", "create", "backend")}
        />
      }
      columns={[
        {
          title: "Subnet",
          width: 170,
          compact: "below",
          cell: (it) => (it.Addresses ? <code>{it.Addresses.Subnet}</code> : <None />),
        },
        {
          title: "Driver",
          width: 140,
          cell: ({ Spec }) => (
            <Note text={`${Spec.Driver || "overlay"}${Spec.Internal ? ", internal" : ""}`} />
          ),
        },
      ]}
    />
  );
}

function Configs() {
  return (
    <Objects<Config>
      kind="config"
      show={showConfig}
      create={createContent("config")}
      edit={(it) => updateContent("config", it)}
      empty={
        <Empty
          icon={FileText}
          text="There are no configs yet."
          command={command("config", "create", "web.conf", "./web.conf")}
        />
      }
      columns={[
        {
          title: "Size",
          width: 100,
          numeric: true,
          compact: "beside",
          cell: (it) => (isReadable(it) ? bytes(atob(it.Spec.Data).length) : <None />),
        },
      ]}
    />
  );
}

function Secrets() {
  return (
    <Objects<Config>
      kind="secret"
      create={createContent("secret")}
      edit={(it) => updateContent("secret", it)}
      columns={[]}
      empty={
        <Empty
          icon={KeyRound}
          text="There are no secrets yet."
          command={command("secret", "create", "password", "./password.txt")}
        />
      }
    />
  );
}

/** The images of each service's tasks, while an update has not replaced them all. */
function useOlderImages() {
  const service = [...new Set(tasks.value.filter((it) => !it.Current).map((it) => it.Service))].slice(0, 100);
  const filters = JSON.stringify({ service, "desired-state": ["running"] });
  const { data = [] } = useQuery(service.length > 0 && filters, () =>
    read<Api["TaskEntry"][]>("tasks", { namespace: "*", query: { filters } }),
  );
  const byService = Map.groupBy(data, (it) => it.ServiceID);
  return (id: string) =>
    (byService.get(id) ?? []).flatMap(({ Template: { Runtime } }) =>
      "Container" in Runtime ? (Runtime.Container.Image ?? []) : [],
    );
}

/** The images that services use, and those that this node stores. */
function Images() {
  const store = namespace.value || (can("list images") ? "default" : namespacesWith("list images")[0]);
  const load = async () =>
    can("list images", store) ? get<Api["ImageEntry"][]>("images", { namespace: store }) : [];
  const query = useQuery(`images ${store ?? ""}`, load, { everyMs: 15_000 });
  const tagged = (image: string) => imageName(image).replace(/(^|\/)[^/:]+$/, "$&:latest");
  const older = useOlderImages();
  const uses = services.value.flatMap((service) =>
    [...new Set([service.Image ?? [], older(service.ID)].flat().map(tagged))].map((name) => ({
      name,
      service,
    })),
  );
  const users = Map.groupBy(uses, (it) => it.name);
  const stored = new Map(
    query.data?.flatMap((it) =>
      (it.RepoTags.length > 0 ? it.RepoTags.map(tagged) : [it.ID.slice(0, 19)]).map((name) => [name, it]),
    ),
  );
  const rows = [...new Set([...users.keys(), ...stored.keys()])]
    .sort(compare)
    .map((name) => ({ name, image: stored.get(name) }));
  return (
    <>
      <List
        label="Images"
        query={{ ...query, data: query.data && rows }}
        rowKey={(it) => it.name}
        text={(it) => it.name}
        empty={
          <Empty icon={Package} text="There are no images yet." command={command("image", "pull", "nginx")} />
        }
        columns={[
          { title: "Name", cell: (it) => <Name text={it.name} /> },
          {
            title: "Used by",
            compact: "below",
            cell: (it) => <ServiceNames services={users.get(it.name)?.map((use) => use.service) ?? []} />,
          },
          {
            title: "ID",
            width: 130,
            wideOnly: true,
            cell: ({ image }) =>
              image ? <code class="muted">{image.ID.replace("sha256:", "").slice(0, 12)}</code> : <None />,
          },
          {
            title: "Size",
            width: 100,
            numeric: true,
            compact: "beside",
            cell: ({ image }) => (image ? bytes(image.Size) : <None />),
          },
          { title: "Built", width: 140, cell: ({ image }) => <Time at={image?.CreatedAt} /> },
        ]}
      />
      <p class="label muted">
        Sizes and unused images are those of {thisNode.value?.Description.Hostname ?? "this node"}.
      </p>
    </>
  );
}

export function ResourcesScreen() {
  return (
    <>
      <Header title="Resources" subtitle="What the services use" />
      <Tabs
        base={["resources"]}
        current={route.value.path[1]}
        tabs={[
          can("list networks", "*") && { id: "networks", view: <Networks /> },
          can("list configmaps", "*") && { id: "configs", view: <Configs /> },
          can("list secrets", "*") && { id: "secrets", view: <Secrets /> },
          can("list images", "*") && { id: "images", view: <Images /> },
        ]}
      />
    </>
  );
}

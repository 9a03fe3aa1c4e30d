// One Kubernetes object, as YAML.
import { Download, Shapes } from "lucide-preact";
import { option, quote } from "../../lib/command";
import { saveFile } from "../../lib/files";
import { clip } from "../../lib/format";
import { toYaml } from "../../lib/yaml";
import {
  type Kind,
  NO_NAMESPACE,
  idOf,
  isSecret,
  kindLink,
  loadObject,
  titleOf,
} from "../../model/kubernetes";
import { useQuery } from "../../state/query";
import { route } from "../../state/route";
import { Header } from "../../ui/layout";
import { Empty, Loaded } from "../../ui/states";
import { Notice } from "../../ui/status";
import { Command } from "../../ui/text";
import { REFRESH, useKind } from "./list";

const SHOWN_MAX = 200_000;

function Source({ kind, place, name }: { kind: Kind; place: string; name: string }) {
  async function load() {
    const object = await loadObject(kind, place, name);
    return object && toYaml(object);
  }
  const query = useQuery(idOf(kind), load, REFRESH);
  const words = ["kubectl", "get", `${idOf(kind)}/${name}`, ...option("-n", place), "-o", "yaml"];
  return (
    <Loaded query={query}>
      {(text) =>
        text === null ? (
          <div class="card">
            <Empty icon={Shapes} text={`This ${kind.kind} does not exist.`} />
          </div>
        ) : (
          <>
            {isSecret(kind) ? (
              <Notice tone="idle">The dashboard never shows the values of a Secret.</Notice>
            ) : (
              <div class="toolbar">
                <div class="grow">
                  <Command text={words.map(quote).join(" ")} />
                </div>
                <button class="button" onClick={() => saveFile(`${name}.yaml`, [text])}>
                  <Download />
                  Save YAML
                </button>
              </div>
            )}
            <pre class="card source" tabIndex={0}>
              {clip(text, SHOWN_MAX)}
            </pre>
          </>
        )
      }
    </Loaded>
  );
}

export function KubernetesObjectScreen() {
  const [, id = "", given = "", name = ""] = route.value.path;
  const place = given === NO_NAMESPACE ? "" : given;
  const { query, kind } = useKind(place, id);
  const subtitle = kind && (
    <>
      <a class="link" href={kindLink(kind)}>
        {clip(titleOf(kind), 40)}
      </a>
      {place && ` in ${place}`}
    </>
  );
  return (
    <>
      <Header title={name} subtitle={subtitle} />
      <div class="stack">
        <Loaded query={query}>
          {() =>
            kind ? (
              <Source kind={kind} place={place} name={name} />
            ) : (
              <div class="card">
                <Empty
                  icon={Shapes}
                  text="This kind does not exist, or your role does not allow listing it."
                />
              </div>
            )
          }
        </Loaded>
      </div>
    </>
  );
}

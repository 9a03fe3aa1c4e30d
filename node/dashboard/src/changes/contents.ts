// Creates and updates secrets and configs.
import { Pencil, Plus } from "lucide-preact";
import { type Api, hasCode, post } from "../api/client";
import { swarmIn } from "../lib/command";
import { fromBase64, toBase64 } from "../lib/files";
import { bytes, some } from "../lib/format";
import { diff } from "../lib/patch";
import { usersOf } from "../state/cluster";
import { namespace } from "../state/route";
import { can, namespacesWith } from "../state/session";
import type { Choices } from "../ui/controls";
import { pairs } from "../ui/text";
import { type Change, type Field, choicesOf, parsePairs } from "./change";
import { offer, offerLoaded } from "./dialog";
import { chosenFile } from "./field";
import { RESOURCES } from "./objects";

export type ContentKind = "config" | "secret";
/** A secret has the same fields, with empty `Data`. */
type Stored = Api["Config"];
type Key = "source" | "text" | "file" | "labels";

/** Keeps the page from reading a huge file. The node has the exact, lower limits. */
const READ_MAX = 1 << 20;
const SOURCES: Choices = [
  ["text", "Type or paste"],
  ["file", "Upload a file"],
];

/** The content as text, unless a text field would change it. */
function editable({ Spec }: Stored): string | undefined {
  const text = new TextDecoder("utf-8", { ignoreBOM: true }).decode(fromBase64(Spec.Data));
  return /[\r\0\uFFFD]/.test(text) ? undefined : text;
}

function fields(kind: ContentKind, sources: Choices, text = "", labels = ""): Record<Key, Field> {
  const hint = kind === "secret" ? "Stored exactly as typed, encrypted, and never shown again." : undefined;
  return {
    source: { label: "Source", choices: sources },
    text: {
      label: "Content",
      kind: "lines",
      value: text,
      hint,
      optional: kind === "config",
      shownIf: ({ source }) => source === "text",
    },
    file: { label: "File", kind: "file", shownIf: ({ source }) => source === "file" },
    labels: { label: "Labels", kind: "lines", value: labels, optional: true, placeholder: "KEY=VALUE" },
  };
}

/** The new content, and the file that has it in the equivalent command; nothing if the content stays. */
async function contentOf({ source, text, file }: Record<Key, string>) {
  if (source === "kept") return undefined;
  const chosen = source === "file" ? chosenFile(file) : new File([text], "content.txt");
  if (chosen.size > READ_MAX) throw new Error(`The content has ${bytes(chosen.size)}, which is too large.`);
  const data = toBase64(new Uint8Array(await chosen.arrayBuffer()));
  return { data, size: bytes(chosen.size), path: `./${chosen.name}` };
}

export function createContent(kind: ContentKind) {
  const places = namespacesWith(`create ${RESOURCES[kind]}`);
  const place = [namespace.value, "default"].find((it) => places.includes(it));
  return (
    places.length > 0 &&
    offer(`Create ${kind}`, Plus, {
      title: `Create a ${kind}`,
      verb: "Create",
      done: `Created the ${kind}`,
      fields: {
        name: { label: "Name", half: true },
        place: { label: "Namespace", half: true, choices: choicesOf(places), value: place },
        ...fields(kind, SOURCES),
      },
      plan: async (values) => {
        const { data, size = "", path = "" } = (await contentOf(values)) ?? {};
        const [Name, Namespace, Labels] = [values.name.trim(), values.place, parsePairs(values.labels)];
        const options = pairs(Labels).flatMap((it) => ["--label", it]);
        return {
          effect: `The ${kind} ${Name} is stored in the namespace ${Namespace}, with ${size}.`,
          command: swarmIn(Namespace, kind, "create", ...options, Name, path),
          apply: () =>
            post(`${kind}s/create`, { namespace: Namespace, body: { Name, Namespace, Labels, Data: data } }),
        };
      },
    })
  );
}

function effectOn({ ID }: Stored): string {
  const users = some(usersOf(ID).map((it) => it.Name));
  if (!users) return "No service uses it.";
  return `It is used by ${users}. A service keeps its version until you restart it, unless it has \`--on-change\`.`;
}

async function store(kind: ContentKind, { ID, Meta, Spec }: Stored, changed: Partial<Stored["Spec"]>) {
  const call = { namespace: Spec.Namespace ?? "default", query: { version: Meta.Version } };
  try {
    return await post(`${kind}s/${ID}/update`, { ...call, body: { ...Spec, ...changed } });
  } catch (error) {
    if (!hasCode(error, "version_conflict")) throw error;
    throw new Error(`Someone else has changed this ${kind}. Nothing was stored: cancel, and edit it again.`, {
      cause: error,
    });
  }
}

function editing(kind: ContentKind, stored: Stored): Change<Key> {
  const { Name, Namespace = "default", Labels: before = {}, Data } = stored.Spec;
  const isKnown = kind === "config" && can("get values", Namespace);
  const text = isKnown ? editable(stored) : undefined;
  const kept: Choices =
    text === undefined && (isKnown || kind === "secret") ? [["kept", "Keep the content"]] : [];
  const labelText = pairs(before).join("\n");
  return {
    title: `Edit the ${kind} ${Name}`,
    verb: "Save",
    done: `Saved ${Name}`,
    fields: fields(kind, kind === "secret" ? [...SOURCES, ...kept] : [...kept, ...SOURCES], text, labelText),
    plan: async (values) => {
      const given = await contentOf(values);
      const content = isKnown && given?.data === Data ? undefined : given;
      const Labels = values.labels === labelText ? before : parsePairs(values.labels);
      const edits = diff(before, Labels);
      const options = edits.flatMap(({ path: [key = ""], to }) =>
        typeof to === "string" ? ["--label-add", `${key}=${to}`] : ["--label-rm", key],
      );
      return {
        effect: content && `The ${kind} gets a new version with ${content.size}. ${effectOn(stored)}`,
        differences:
          content && edits.length === 0
            ? undefined
            : edits.map((it) => ({ Field: `Labels.${it.path.join()}`, From: it.from, To: it.to })),
        command: swarmIn(Namespace, kind, "update", ...options, Name, ...(content ? [content.path] : [])),
        apply: () => store(kind, stored, { Labels, Data: content?.data ?? Data }),
      };
    },
  };
}

export const updateContent = (kind: ContentKind, stored: Stored) =>
  can(`update ${RESOURCES[kind]}`, stored.Spec.Namespace ?? "default") &&
  offerLoaded("Edit", Pencil, () => Promise.resolve(editing(kind, stored)));

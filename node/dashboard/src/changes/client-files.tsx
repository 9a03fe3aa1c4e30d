// Downloads a kubeconfig or a Docker context. The node makes the file, with a new credential.
import { Download } from "lucide-preact";
import { type Api, get, post } from "../api/client";
import { base, site } from "../api/site";
import { localSwarm, option } from "../lib/command";
import { fromBase64, saveFile } from "../lib/files";
import { DAY } from "../lib/format";
import { namespace } from "../state/route";
import { can, namespaces, rights } from "../state/session";
import { Facts } from "../ui/layout";
import { Command, Time } from "../ui/text";
import { LIFETIME_FIELD, ownAccount } from "./access";
import { type Change, choicesOf } from "./change";
import { offerLoaded } from "./dialog";

type Program = Api["ClientProgram"];

/** A site's name comes from the URL, and stands in commands for any shell. */
const NAME = `swarm${site && `-${site.replace(/[^\w.-]/g, "")}`}`;
const PROGRAMS = {
  kubectl: {
    noun: "kubeconfig",
    file: `${NAME}.kubeconfig`,
    command: "kubeconfig",
    hint: "HOST:PORT of the API port, if kubectl cannot use this page's address.",
    uses: [`kubectl --kubeconfig ${NAME}.kubeconfig get pods`],
  },
  docker: {
    noun: "Docker context",
    file: `${NAME}.dockercontext`,
    command: "docker-env",
    hint: "HOST:PORT of the API port. Docker's key does not pass a proxy that ends TLS.",
    uses: [`docker context import ${NAME} ${NAME}.dockercontext`, `docker --context ${NAME} service ls`],
  },
};

function Saved({ program, made }: { program: Program; made: Api["ClientFile"] }) {
  const { file, uses } = PROGRAMS[program];
  const { Subject, ExpiresAt } = made.Credential;
  return (
    <>
      <p>
        Keep <code>{file}</code> private: it signs in without a password. Revoke it under Access, Tokens.
      </p>
      <Facts rows facts={{ User: Subject, Server: made.Server, Expires: <Time at={ExpiresAt} /> }} />
      {uses.map((text) => (
        <Command text={text} />
      ))}
    </>
  );
}

/** The users of a node's socket have no account, and choose one. A site's accounts are those of its hub. */
async function loadSubjects(): Promise<{ own: boolean; all: string[] }> {
  const { Credential } = await get<Api["Identity"]>("whoami", { direct: true });
  if (Credential) return { own: true, all: [Credential.Subject] };
  const all = (await get<Api["AccountEntry"][]>("accounts", { direct: true })).map((it) => it.Subject);
  if (all.length === 0)
    throw new Error("The file needs an account. Create one with `swarm user invite alice`.");
  return { own: false, all };
}

async function loadChange(program: Program): Promise<Change<"subject" | "place" | "days" | "address">> {
  const { noun, file, command, hint } = PROGRAMS[program];
  const [{ own, all }] = await Promise.all([loadSubjects(), get("port", { direct: true })]);
  const [only = "", ...more] = namespaces.value;
  return {
    title: `Download a ${noun}`,
    verb: "Download",
    done: `Saved the ${noun}`,
    fields: {
      subject: { label: "User", choices: choicesOf(all), shownIf: () => !own },
      place: {
        label: "Namespace",
        half: true,
        value: namespace.value || (more.length > 0 ? "" : only),
        choices: [["", "Automatic"], ...choicesOf(namespaces.value)],
        // A Docker context cannot name a namespace; only a credential of the cluster itself can.
        shownIf: () => !site || program === "kubectl",
      },
      days: LIFETIME_FIELD,
      address: { label: "Address", optional: true, placeholder: "Automatic", hint },
    },
    plan: ({ subject, place, days, address }) => {
      const body: Api["ClientFileRequest"] = {
        Program: program,
        Subject: subject,
        TtlMs: Number(days) * DAY,
        Namespace: place || null,
        Site: site || null,
        Address: address.trim() || null,
        Page: base.href,
      };
      const limit = own ? " It ends early if the token or login of this page ends." : "";
      let made: Api["ClientFile"] | undefined;
      return {
        effect: `The file gets a new credential with the rights of ${subject}.${limit}`,
        // On a node's socket, the other commands give all rights.
        command: own
          ? localSwarm(...option("--site", site), ...option("-n", place), command)
          : localSwarm("access-token", "create", "--for", subject, "--ttl", `${days}d`, "--code"),
        apply: async () => {
          made = await post<Api["ClientFile"]>("client-files", { body, direct: true });
          saveFile(file, [fromBase64(made.Data)]);
        },
        result: () => made && <Saved program={program} made={made} />,
      };
    },
  };
}

export const clientFileAction = (program: Program) =>
  !rights.value?.Worker &&
  (!!site || !!ownAccount() || can("create serviceaccounts/token", "*")) &&
  offerLoaded(`Download ${PROGRAMS[program].noun}`, Download, () => loadChange(program));

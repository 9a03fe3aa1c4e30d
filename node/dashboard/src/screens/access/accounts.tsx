// Users, their grants and their credentials.
import { Bot, KeyRound, ShieldCheck, User, Users as Group } from "lucide-preact";
import { type Api, get, read } from "../../api/client";
import { addGrant, createToken, inviteUser, removeGrant, removeUser, revoke } from "../../changes/access";
import { capital, some } from "../../lib/format";
import { nodeTime } from "../../lib/timing";
import { isCompact } from "../../state/browser";
import { onTypes, useQuery } from "../../state/query";
import { isSelected } from "../../state/route";
import { can, rights } from "../../state/session";
import { ActionButton } from "../../ui/actions";
import { List, where } from "../../ui/list";
import { Empty } from "../../ui/states";
import { Status } from "../../ui/status";
import { Name, None, Note, Time } from "../../ui/text";

type Grant = Api["GrantEntry"];

const REFRESH = { ...onTypes("cluster"), everyMs: 15_000 };
const useList = <T,>(path: string) => useQuery(path, () => read<T[]>(path), REFRESH);

/** A caller who may not list grants still sees their own. */
function useGrants() {
  const load = async () =>
    can("list rolebindings", "*") ? read<Grant[]>("grants") : (await get<Api["Identity"]>("whoami")).Grants;
  return useQuery("grants", load, REFRESH);
}

function Subject({ name }: { name: string }) {
  const Icon = name.startsWith("account:") ? Bot : name.startsWith("group:") ? Group : User;
  return (
    <>
      <Icon class="muted" />
      <Name text={name} />
      {name === rights.value?.Subject && <span class="tag">You</span>}
    </>
  );
}

export function Users() {
  const grants = Map.groupBy(useGrants().data ?? [], (it) => it.Subject);
  const credentials = Map.groupBy(
    useList<Api["CredentialEntry"]>("credentials").data ?? [],
    (it) => it.Subject,
  );
  const roles = (subject: string) =>
    some(
      (grants.get(subject) ?? []).map(
        (it) => `${it.Role} ${it.Namespace ? `in ${it.Namespace}` : "of the cluster"}`,
      ),
    );
  return (
    <List
      label="Users"
      query={useList<Api["AccountEntry"]>("accounts")}
      rowKey={(it) => it.ID}
      text={(it) => `${it.Subject} ${roles(it.Subject)}`}
      tools={<ActionButton action={inviteUser()} primary />}
      empty={<Empty icon={Group} text="There are no users yet." command="swarm user invite alice" />}
      columns={[
        { title: "Name", cell: (it) => <Subject name={it.Subject} /> },
        { title: "Roles", compact: "below", cell: (it) => <Note text={capital(roles(it.Subject))} /> },
        {
          title: "Credentials",
          width: 100,
          numeric: true,
          cell: (it) => credentials.get(it.Subject)?.length ?? <None />,
        },
        { title: "Created", width: 130, cell: (it) => <Time at={it.CreatedAt} /> },
      ]}
      actions={{ count: 1, cell: (it) => <ActionButton action={removeUser(it)} iconFor={it.Subject} /> }}
    />
  );
}

export function Grants() {
  const roles = useList<Api["RoleEntry"]>("roles").data;
  return (
    <List
      label="Grants"
      query={where(useGrants(), (it) => !it.Namespace || isSelected(it.Namespace))}
      rowKey={(it) => it.ID}
      text={(it) => [it.Subject, it.Role, it.Namespace].join(" ")}
      tools={<ActionButton action={roles && addGrant(roles)} primary />}
      empty={
        <Empty
          icon={ShieldCheck}
          text="There are no grants yet."
          command="swarm grant add viewer --to user:alice"
        />
      }
      columns={[
        { title: "Subject", cell: (it) => <Subject name={it.Subject} /> },
        {
          title: "Role",
          compact: "below",
          cell: (it) => (
            <span class="tag">
              <Name text={it.Role} />
            </span>
          ),
        },
        {
          title: "Namespace",
          compact: "below",
          cell: (it) => (it.Namespace ? <Name text={it.Namespace} /> : <Note text="Whole cluster" />),
        },
        { title: "From", wideOnly: true, cell: (it) => <Note text={it.Source} /> },
      ]}
      actions={{
        count: 1,
        cell: (it) => <ActionButton action={removeGrant(it)} iconFor={`${it.Role} of ${it.Subject}`} />,
      }}
    />
  );
}

function Expiry({ at }: { at?: string | null }) {
  if (!at) return <Note text="Never" />;
  return Date.parse(at) < nodeTime() ? (
    <Status tone="idle" word="Expired" />
  ) : (
    <span class="muted">
      {isCompact.value && "Ends "}
      <Time at={at} />
    </span>
  );
}

export function Tokens() {
  return (
    <List
      label="Tokens"
      query={useList<Api["CredentialEntry"]>("credentials")}
      rowKey={(it) => it.ID}
      text={(it) => [it.Subject, it.Kind, it.Description, it.ID].join(" ")}
      tools={<ActionButton action={createToken()} primary />}
      empty={
        <Empty
          icon={KeyRound}
          text="There are no tokens yet."
          command="swarm access-token create --for user:alice"
        />
      }
      columns={[
        { title: "Subject", cell: (it) => <Subject name={it.Subject} /> },
        { title: "Kind", width: 100, compact: "below", cell: (it) => capital(it.Kind) },
        { title: "Description", compact: "below", cell: (it) => <Note text={it.Description} /> },
        {
          title: "ID",
          width: 140,
          wideOnly: true,
          cell: (it) => <code class="muted">{it.ID.slice(0, 12)}</code>,
        },
        { title: "Created", width: 110, cell: (it) => <Time at={it.CreatedAt} /> },
        { title: "Expires", width: 110, compact: "beside", cell: (it) => <Expiry at={it.ExpiresAt} /> },
      ]}
      actions={{
        count: 1,
        cell: (it) => <ActionButton action={revoke(it)} iconFor={`${it.Kind} of ${it.Subject}`} />,
      }}
    />
  );
}

// The changes of users, grants and tokens.
import { Plus, Trash2, UserPlus } from "lucide-preact";
import { type Api, get, post, remove } from "../api/client";
import { codeFor, newSecret } from "../api/credentials";
import { option, swarm } from "../lib/command";
import { DAY } from "../lib/format";
import { namespace } from "../state/route";
import { can, namespacesWith, rights } from "../state/session";
import { Command } from "../ui/text";
import { type Field, choicesOf } from "./change";
import { offer } from "./dialog";

const SUBJECTS = "user:NAME or account:NAMESPACE/NAME";
const qualified = (name: string) => (name.includes(":") ? name : `user:${name}`).trim();
const place = (name?: string | null) => (name ? `the namespace ${name}` : "the whole cluster");

export const inviteUser = () =>
  can("create users") &&
  offer("Invite user", UserPlus, {
    title: "Invite a user",
    verb: "Invite",
    done: "Invitation created",
    fields: { name: { label: "Name", placeholder: "alice" } },
    plan: async ({ name }) => {
      const { Spec } = await get<Api["Cluster"]>("cluster");
      if (!Spec.ApiListen)
        throw new Error("Users need the API port. Open it with `swarm update --api-listen on`.");
      const { secret, digest } = await newSecret("invitation");
      const code = await codeFor(secret, await get<Api["PortInfo"]>("port"));
      return {
        effect: `${name} gets a code that works once, for 24 hours. A new user has no rights until you add a grant.`,
        command: swarm("user", "invite", name),
        apply: () =>
          post("credentials", { body: { Subject: qualified(name), Kind: "invitation", Digest: digest } }),
        result: () => (
          <>
            <p>
              Send this code to {name}, for <code>swarm context add</code>. It is shown only now.
            </p>
            <Command plain text={code} />
          </>
        ),
      };
    },
  });

export const removeUser = ({ Subject }: Api["AccountEntry"]) =>
  can("delete users") &&
  offer("Remove", Trash2, {
    title: `Remove ${Subject}`,
    verb: "Remove",
    done: `Removed ${Subject}`,
    danger: true,
    plan: () => ({
      effect: "The account is removed with all its credentials and grants. Its open sessions end.",
      command: swarm("user", "rm", Subject),
      apply: () => remove(`accounts/${encodeURIComponent(Subject)}`),
    }),
  });

export function addGrant(roles: Api["RoleEntry"][]) {
  const places = choicesOf(namespacesWith("create rolebindings"));
  if (can("create clusterrolebindings")) places.push(["", "Whole cluster"]);
  return (
    places.length > 0 &&
    offer("Add grant", Plus, {
      title: "Add a grant",
      verb: "Add grant",
      done: "Grant added",
      fields: {
        subject: { label: "Subject", placeholder: "user:alice", hint: `group:NAME, ${SUBJECTS}` },
        role: {
          label: "Role",
          half: true,
          value: "viewer",
          choices: choicesOf([...new Set(["viewer", ...roles.map((it) => it.Name)])]),
        },
        scope: {
          label: "Namespace",
          half: true,
          choices: places,
          value: places.find(([name]) => name && name === namespace.value)?.[0],
        },
      },
      plan: ({ subject, role, scope }) => ({
        effect: `${subject} gets the role ${role} in ${place(scope)}.`,
        command: swarm("grant", "add", role, "--to", qualified(subject), ...option("-n", scope)),
        apply: () =>
          post("grants", { body: { Subject: qualified(subject), Role: role, Namespace: scope || null } }),
      }),
    })
  );
}

export function removeGrant({ ID, Subject, Role, Namespace }: Api["GrantEntry"]) {
  const isAllowed = Namespace ? can("delete rolebindings", Namespace) : can("delete clusterrolebindings");
  return (
    isAllowed &&
    offer("Remove", Trash2, {
      title: "Remove a grant",
      verb: "Remove",
      done: "Grant removed",
      danger: true,
      plan: () => ({
        effect: `${Subject} loses the role ${Role} in ${place(Namespace)}.`,
        command: swarm("grant", "rm", ID),
        apply: () => remove(`grants/${ID}`),
      }),
    })
  );
}

export const ownAccount = () => /^(user|account):.*/.exec(rights.value?.Subject ?? "")?.[0];

export const LIFETIME_FIELD: Field = {
  label: "Valid for",
  half: true,
  value: "30",
  choices: [
    ["1", "1 day"],
    ["30", "30 days"],
    ["90", "90 days"],
    ["365", "1 year"],
  ],
};

export function createToken() {
  const own = ownAccount();
  const forOthers = can("create serviceaccounts/token", "*");
  return (
    !rights.value?.Worker &&
    (forOthers || !!own) &&
    offer("Create token", Plus, {
      title: "Create a token",
      verb: "Create token",
      done: "Token created",
      fields: {
        subject: { label: "Subject", value: own, hint: SUBJECTS, shownIf: () => forOthers },
        description: { label: "Description", half: true, optional: true, placeholder: "Optional" },
        days: LIFETIME_FIELD,
      },
      plan: async ({ subject, description, days }) => {
        const { secret, digest } = await newSecret("token");
        const body: Api["CredentialRequest"] = {
          Subject: qualified(subject),
          Kind: "token",
          Digest: digest,
          TtlMs: Number(days) * DAY,
          Description: description,
        };
        return {
          effect: `The token has all rights of ${subject}.`,
          command: swarm(
            "access-token",
            "create",
            "--for",
            qualified(subject),
            "--ttl",
            `${days}d`,
            ...option("--description", description),
          ),
          apply: () => post("credentials", { body }),
          result: () => (
            <>
              <p>Copy the token now. It is not shown again.</p>
              <Command plain text={secret} />
            </>
          ),
        };
      },
    })
  );
}

export const revoke = ({ ID, Kind, Subject }: Api["CredentialEntry"]) =>
  !rights.value?.Worker &&
  offer("Revoke", Trash2, {
    title: `Revoke the ${Kind} of ${Subject}`,
    verb: "Revoke",
    done: `Revoked the ${Kind}`,
    danger: true,
    plan: () => ({
      effect: `The ${Kind} stops working, and its open sessions end.`,
      command: swarm("access-token", "rm", ID),
      apply: () => remove(`credentials/${ID}`),
    }),
  });

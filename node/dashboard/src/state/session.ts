// Signing in and out, and the caller's rights. The page asks only for what the rights allow; the node enforces them.
import { computed, signal } from "@preact/signals";
import { get, messageOf, post, remove, setToken, signInReason, token } from "../api/client";
import { isInvitation, newSecret, secretIn } from "../api/credentials";
import { site } from "../api/site";
import type { Rights, Session } from "../api/types";
import { namespace as selected } from "./route";

export const rights = signal<Rights | undefined>(undefined);
export const isSigningIn = signal(false);

/** Whether the page shows a hub, and the caller may see its sites or fleets. */
export const isHub = computed(
  () => !site && !!rights.value?.Hub && (can("list sites") || can("list fleets", "*")),
);

export const namespaces = computed(() => Object.keys(rights.value?.Namespaces ?? {}).sort());

/** Whether the caller has a right like "update nodes": in a namespace, in any (`*`), or else in the cluster. */
export function can(right: string, namespace?: string): boolean {
  const { Cluster = [], Namespaces = {} } = rights.value ?? {};
  const has = ([name, all]: [string, string[]]) =>
    (namespace === "*" || namespace === name) && all.includes(right);
  return Cluster.includes(right) || Object.entries(Namespaces).some(has);
}

export const namespacesWith = (right: string) => namespaces.value.filter((name) => can(right, name));

/** The tenant whose own audit log or channels the page shows; nothing for those of the cluster. */
export function tenantFor(resource: "audit" | "alertchannels"): string | undefined {
  const own = namespacesWith(`list ${resource}/tenant`);
  return own.find((it) => it === selected.value) ?? (can(`list ${resource}`) ? undefined : own[0]);
}

const exchange = (Secret: string) =>
  post<Session>("dashboard/sessions", {
    body: { Secret },
    anonymous: true,
    direct: true,
    signal: AbortSignal.timeout(10_000),
  });

/** Checks the token and reads its rights. Signs out if the token is no longer valid. */
export async function checkSession() {
  const checked = token.peek();
  if (!checked) return;
  const { Token } = await exchange(checked);
  const current = Token === checked ? await get<Rights>("rights") : undefined;
  if (token.peek() !== checked) return;
  // The node may have exchanged an access token for a session.
  if (!current) setToken(Token ?? null, Token ? "" : "Your session has ended.");
  else if (JSON.stringify(current) !== JSON.stringify(rights.peek())) rights.value = current;
}

async function redeem(Secret: string): Promise<string> {
  // Over plain HTTP, the browser keeps only a session. The invitation would be used up for a few hours of access.
  if (location.protocol !== "https:")
    throw new Error("Use this invitation with `swarm context add`, then run `swarm dashboard`.");
  const { secret, digest } = await newSecret("token");
  await post("invitations/redeem", {
    body: { Secret, Kind: "token", Digest: digest, Description: "dashboard" },
    anonymous: true,
    direct: true,
  });
  return secret;
}

export async function signIn(pasted: string) {
  isSigningIn.value = true;
  try {
    const secret = secretIn(pasted);
    const { Token, Reason } = await exchange(isInvitation(secret) ? await redeem(secret) : secret);
    // A link that is opened twice keeps the session that it has started.
    setToken(Token ?? token.peek(), Reason);
  } catch (error) {
    signInReason.value = messageOf(error);
  }
  isSigningIn.value = false;
}

/** Uses the code in a link of `swarm dashboard`, and removes it from the browser's history. */
export function signInFromLink() {
  const { hash } = location;
  if (!hash.startsWith("#code=")) return;
  history.replaceState(null, "", "#/");
  // A link with a token could sign the visitor in to the sender's account at any time.
  if (hash.startsWith("#code=SWMLNK-")) void signIn(hash);
  else signInReason.value = "This is not a link of `swarm dashboard`.";
}

export function signOut() {
  // The browser forgets the token even if the node does not answer.
  remove("dashboard/sessions", { direct: true }).catch(() => undefined);
  setToken(null);
}

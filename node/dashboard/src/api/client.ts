// Calls of the node's API. The token travels only in a header: a cookie would also reach other ports of the host.
import { signal } from "@preact/signals";
import { noteClock } from "../lib/timing";
import { isRecord } from "../lib/patch";
import type { components } from "./schema";
import { base, routeUrl, site } from "./site";

export type Api = components["schemas"];

/** A cluster below another path of the same proxy must not be sent this token. */
const TOKEN_KEY = `swarm.token${base.pathname.slice(0, -1)}`;
const READ_TIMEOUT_MS = 20_000;

export const token = signal(localStorage.getItem(TOKEN_KEY));
/** Why the user has to sign in. */
export const signInReason = signal("");

export function setToken(value: string | null, reason = "") {
  if (value) localStorage.setItem(TOKEN_KEY, value);
  else localStorage.removeItem(TOKEN_KEY);
  signInReason.value = reason;
  token.value = value;
}

addEventListener("storage", () => (token.value = localStorage.getItem(TOKEN_KEY)));

export class ApiError extends Error {
  constructor(
    message: string,
    readonly code: string,
    readonly status = 0,
  ) {
    super(message);
  }
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));
export const hasCode = (error: unknown, code: string) => error instanceof ApiError && error.code === code;
/** Whether a failed request has certainly changed nothing. */
export const isRefusal = (error: unknown) =>
  error instanceof ApiError && error.status >= 400 && error.status < 500;

export interface Call {
  /** A namespace, or `*` for all that the caller may see. */
  namespace?: string;
  query?: Record<string, string | number | boolean | string[] | undefined>;
  body?: unknown;
  /** The beginning of a path of the Kubernetes API. */
  root?: "api/" | "apis/";
  accept?: string;
  anonymous?: boolean;
  /** Asks the node that serves the page, even while the page shows a site. */
  direct?: boolean;
  signal?: AbortSignal;
}

export function queryString(query: Call["query"] = {}): string {
  const pairs = Object.entries(query).flatMap(([key, values]) =>
    [values ?? []]
      .flat()
      .filter((value) => value !== "")
      .map((value) => `${key}=${encodeURIComponent(value).replaceAll("%2F", "/")}`),
  );
  return pairs.length > 0 ? `?${pairs.join("&")}` : "";
}

function errorIn(body: unknown, status?: number): ApiError | undefined {
  if (isRecord(body) && body.kind === "Status")
    return new ApiError(String(body.message), String(body.reason), status);
  if (!isRecord(body) || "State" in body || typeof body.Code !== "string") return undefined;
  return new ApiError(String(body.Message), body.Code, status);
}

export async function send(method: string, path: string, call: Call = {}): Promise<Response> {
  const bearer = call.anonymous ? null : token.peek();
  const headers = new Headers({ "Content-Type": "application/json" });
  if (bearer) headers.set("Authorization", `Bearer ${bearer}`);
  if (call.namespace) headers.set("Swarm-Namespace", call.namespace);
  if (call.accept) headers.set("Accept", call.accept);
  const request: RequestInit = {
    method,
    headers,
    body: JSON.stringify(call.body),
    signal: call.signal,
    cache: "no-store",
    redirect: "error",
  };
  const at = call.direct ? "" : site;
  const url = routeUrl(path + queryString(call.query), at, call.root);
  const response = await fetch(url, request).catch(() => {
    throw new ApiError("The node does not answer.", "unreachable");
  });
  if (at === site) noteClock(response.headers.get("Date"));
  if (response.ok) return response;
  // A site cannot end the session at its hub.
  if (response.status === 401 && !at && bearer && bearer === token.peek())
    setToken(null, "Your session has ended.");
  const body: unknown = await response.json().catch(() => null);
  throw (
    errorIn(body, response.status) ??
    new ApiError(`The node answered with status ${response.status}.`, "internal")
  );
}

async function json<T>(method: string, path: string, call?: Call): Promise<T> {
  const text = await (await send(method, path, call)).text();
  return JSON.parse(text || "null") as T;
}

export const get = <T>(path: string, call?: Call) =>
  json<T>("GET", path, { signal: AbortSignal.timeout(READ_TIMEOUT_MS), ...call });
export const post = <T = Api["Written"]>(path: string, call?: Call) => json<T>("POST", path, call);
export const remove = <T = unknown>(path: string, call?: Call) => json<T>("DELETE", path, call);

/** Reads the node's own replica, which needs no quorum. Events tell when to read again. */
export const read = <T>(path: string, call?: Call) =>
  get<T>(path, { ...call, query: { stale: true, ...call?.query } });

/** Yields the JSON lines of a response, in the batches in which they arrive. */
export async function* lines<T>(response: Response): AsyncGenerator<T[]> {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { done, value } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n");
    rest = parts.pop() ?? "";
    const batch = parts.filter(Boolean).map((part) => JSON.parse(part) as T);
    const error = errorIn(batch.at(-1));
    yield error ? batch.slice(0, -1) : batch;
    if (error) throw error;
  }
}

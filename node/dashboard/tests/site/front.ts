// What an organisation puts in front of the cluster: a proxy that serves it below a path, and an identity provider.

import { createPublicKey, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import type { IncomingMessage, RequestListener } from "node:http";
import { createServer, request } from "node:https";
import type { Socket } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import { connect } from "node:tls";
import { local } from "../harness/cluster";
import { SCRATCH, shell } from "../harness/system";

const PATH = "/apps/swarm";
export const PROXY = `https://${local.address}:8443${PATH}`;
export const PROVIDER = `https://${local.address}:9443`;
export const CERTIFICATE = join(SCRATCH, "front.pem");
const KEY = join(SCRATCH, "front.key");
const MANAGER = { host: local.address, port: 2377, rejectUnauthorized: false };

/** The request for the manager. Like nginx, the proxy replaces `Host`. */
function forwarded({ method, url = "", headers }: IncomingMessage) {
  const own = { host: `${MANAGER.host}:${MANAGER.port}`, "x-forwarded-host": headers.host };
  return { method, path: url.slice(PATH.length), headers: { ...headers, ...own } };
}

const proxy: RequestListener = (asked, response) => {
  if (!asked.url?.startsWith(`${PATH}/`)) return void response.writeHead(404).end();
  const call = request({ ...MANAGER, ...forwarded(asked), agent: false }, (answer) => {
    response.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders();
    pipeline(answer, response, () => undefined);
  });
  asked.pipe(call.on("error", () => response.destroy()));
};

/** Confirms everybody as ann of the group devs. Its code is the nonce. */
async function provide(asked: IncomingMessage): Promise<string | object> {
  const { pathname, searchParams } = new URL(asked.url ?? "", PROVIDER);
  const query = Object.fromEntries(searchParams);
  const key = readFileSync(KEY);
  if (pathname === "/auth") return `${query.redirect_uri}?code=${query.nonce}&state=${query.state}`;
  if (pathname === "/keys") return { keys: [createPublicKey(key).export({ format: "jwk" })] };
  if (pathname === "/token") {
    const nonce = new URLSearchParams(await text(asked)).get("code");
    const user = { sub: "1", preferred_username: "ann", groups: ["devs"] };
    const claims = { iss: PROVIDER, aud: "swarm", exp: 2 ** 32, nonce, ...user };
    const parts = [{ alg: "RS256" }, claims].map((it) =>
      Buffer.from(JSON.stringify(it)).toString("base64url"),
    );
    const signature = sign("sha256", Buffer.from(parts.join(".")), key).toString("base64url");
    return { id_token: [...parts, signature].join(".") };
  }
  return {
    issuer: PROVIDER,
    authorization_endpoint: `${PROVIDER}/auth`,
    token_endpoint: `${PROVIDER}/token`,
    jwks_uri: `${PROVIDER}/keys`,
  };
}

async function serve(url: string, listener: RequestListener) {
  const server = createServer({ key: readFileSync(KEY), cert: readFileSync(CERTIFICATE) }, listener);
  server.on("connection", (socket: Socket) => socket.unref());
  await once(server.listen(Number(new URL(url).port), local.address).unref(), "listening");
  return server;
}

let started: Promise<void> | undefined;
export const startFront = () => (started ??= start());

async function start(): Promise<void> {
  await shell(
    "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=front -addext subjectAltName=IP:$1 -keyout $2 -out $3",
    local.address,
    KEY,
    CERTIFICATE,
  );
  await serve(PROVIDER, (asked, response) => {
    void provide(asked).then((answer) =>
      typeof answer === "string"
        ? response.writeHead(302, { location: answer }).end("<!doctype html>")
        : response.end(JSON.stringify(answer)),
    );
  });
  (await serve(PROXY, proxy)).on("upgrade", (asked, socket) => {
    const { path, headers } = forwarded(asked);
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
    const manager = connect(MANAGER);
    manager.write(`GET ${path} HTTP/1.1\r\n${lines.join("")}\r\n`);
    pipeline(socket, manager, socket, () => undefined);
  });
}

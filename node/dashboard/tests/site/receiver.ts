// A server that accepts the site's alerts and logs.

import { once } from "node:events";
import { createServer } from "node:http";
import { local } from "../harness/cluster";

export const RECEIVER = `http://${local.address}:9000`;
/** The paths that were called. */
export const received = new Set<string | undefined>();

export async function startReceiver(): Promise<void> {
  const server = createServer((request, response) => {
    received.add(request.url);
    request.resume().on("end", () => response.end());
  });
  server.on("connection", (socket) => socket.unref());
  await once(server.listen(Number(new URL(RECEIVER).port), local.address).unref(), "listening");
}

// Prints the OpenAPI document of the program.

import { shell } from "../harness/system";
import { local } from "../harness/cluster";

await shell("ip link set dev lo up; ip netns attach $1 $$", local.name);
await local.start(["init", "--foreground", "--advertise-addr", "127.0.0.1"]);
console.log(JSON.stringify(await local.api("/v1/openapi.json")));

// Runs the site of the tests until Ctrl-C, for work on the page.

import { local, startCluster } from "../harness/cluster";
import { addUsers, deploySite } from "../site/site";

await startCluster();
await addUsers();
await deploySite();
console.log(await local.run("swarm status || true"));
console.log(`export SWARM_DATA_DIR=${local.directory}`);
setInterval(() => undefined, 3_600_000);

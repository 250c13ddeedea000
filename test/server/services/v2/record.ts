// Records the sessions from etcd 3.5, the last version with `/v2/`. Run `node test/server/services/v2/record.ts`
// with etcd on PATH or in $QUORATE_ETCD_DIR.
import { freePorts } from "../../../support/free-ports.ts";
import { programPath } from "../../../support/requirements.ts";
import { ServerUnderTest } from "../../../support/server-under-test.ts";
import { ask } from "./client.ts";
import { type Recorded, writeRecorded } from "./recorded.ts";
import { sessions } from "./sessions.ts";

const program = programPath("etcd");
const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`) as [string, string];
await using server = new ServerUnderTest(
  "etcd",
  program,
  [],
  { args: ["--enable-v2=true"] },
  { name: "default", clientUrl: client, peerUrl: peer, initialCluster: `default=${peer}` },
);
await server.start();
const recorded: { [name: string]: Recorded[string] } = {};
for (const session of sessions) recorded[session.name] = await ask(server.endpoint, session);
console.log(`written to ${writeRecorded(recorded)}`);

// `npm run demo`: a tour of Quorate in under a minute, on members that it starts itself. Every step is verified, and
// the exit status is 0 only if all checks pass.
import { connect } from "../../../sdk/index.ts";
import { config, discovery, election, frameworks, lock, type Scene } from "./acts.ts";
import { Cast } from "./cast.ts";
import { cluster } from "./cluster-act.ts";
import { Member } from "./member.ts";
import { Stage, seconds } from "./stage.ts";

/** The scenarios, in order. They share one member, except the last two, which start their own. */
const acts: readonly ((scene: Scene) => Promise<void>)[] = [discovery, lock, election, config, frameworks, cluster];
/** The time limit. Tests raise it for busy machines. */
const limitMs = Number(process.env["QUORATE_DEMO_LIMIT_MS"] ?? 58_000);
/** Runs all scenarios and stops every process that they started. */
async function play(stage: Stage, interrupted: Promise<never>): Promise<void> {
  stage.title("Quorate: service discovery, locks, leader election, configuration and failover");
  await using member = await Member.start();
  stage.say(`A member runs at ${member.endpoint} (process ${member.pid}), with an empty data directory.`);
  stage.aside("etcdctl or any other etcd v3 client can connect to it during the demo");
  await using client = await connect({ endpoints: member.endpoint });
  await using cast = new Cast(member.endpoint);
  const told = (async () => {
    for (const act of acts) await act({ stage, client, cast });
  })();
  try {
    await Promise.race([told, interrupted]);
  } catch (error) {
    stage.failure(`The demo failed: ${error instanceof Error ? error.message : String(error)}`);
    throw error;
  }
}

const stage = new Stage(process.stdout);
const interrupted = new Promise<never>((_, reject) => {
  for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"] as const) {
    process.once(signal, () => reject(new Error(`interrupted (${signal})`)));
  }
  setTimeout(() => reject(new Error(`timed out after ${seconds(limitMs)}`)), limitMs).unref();
});
interrupted.catch(() => undefined);

try {
  await play(stage, interrupted);
  stage.end(`All ${stage.claims} checks passed in ${seconds(stage.elapsedMs)}.`);
  process.exit(0);
} catch (error) {
  // Prints nothing if a failure has already been reported.
  stage.failure(`Failed to start the demo: ${error instanceof Error ? error.message : String(error)}`);
  process.exit(1);
}

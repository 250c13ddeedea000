// Starts a member, reads one key through its client port, and reports the elapsed time and heap size. Run by
// open-store.ts with --expose-gc.
import { performance } from "node:perf_hooks";
import { RangeResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { resolveConfig } from "../../../server/cli/serve/resolve-config.ts";
import { type MemberConfig, silentLogger, startMember } from "../../../server/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { sleep } from "../../support/wait.ts";
import { H2Client } from "../load/h2-client.ts";
import { targetOf } from "../load/load-spec.ts";
import { keyText, paths, rangeMessage } from "../load/messages.ts";
import { unaryCall } from "../load/unary-call.ts";

export interface OpenSpec {
  readonly dataDir: string;
  /** The index of the key to read. Undefined for an empty store. */
  readonly key: number | undefined;
}

export interface OpenResult {
  /** From the start call to the first read response. */
  readonly openMs: number;
  /** Heap plus external buffers, after garbage collection. */
  readonly heapBytes: number;
}

async function run({ dataDir, key }: OpenSpec): Promise<OpenResult> {
  const config = await configFor(dataDir);
  const startMs = performance.now();
  const member = await startMember(config, {
    logger: silentLogger,
    onFailed: (error) => {
      throw error;
    },
  });
  const client = await H2Client.open(targetOf(member.clientUrls[0]!), () => undefined);
  const answer = unaryCall(client, paths.range, rangeMessage({ key: keyText(key ?? 0) }));
  client.flush();
  const { count } = RangeResponse.decode(await answer);
  const openMs = performance.now() - startMs;
  if (count !== (key === undefined ? 0n : 1n)) throw new Error(`the first read found ${count} keys in ${dataDir}`);
  client.close();
  // Let startup work finish before collecting garbage.
  await sleep(200);
  globalThis.gc?.();
  const { heapUsed, external } = process.memoryUsage();
  await member.close();
  return { openMs, heapBytes: heapUsed + external };
}

/** Resolves the configuration as the CLI would. */
async function configFor(dataDir: string): Promise<MemberConfig> {
  const [port] = await freePorts(1);
  const peerUrl = `http://127.0.0.1:${port}`;
  const flags = {
    name: "m1",
    "data-dir": dataDir,
    "listen-client-urls": "http://127.0.0.1:0",
    "advertise-client-urls": "http://127.0.0.1:0",
    "listen-peer-urls": peerUrl,
    "initial-advertise-peer-urls": peerUrl,
    // Used only at bootstrap.
    "initial-cluster": `m1=${peerUrl}`,
    "quota-backend-bytes": String(8 * 2 ** 30),
  };
  const resolved = await resolveConfig(
    Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
    {},
  );
  if (resolved.kind !== "config") throw new Error(`invalid member configuration: ${JSON.stringify(resolved)}`);
  return resolved.config.member;
}

process.once("message", (spec: OpenSpec) => {
  run(spec).then(
    (result) => process.send?.(result, () => process.disconnect()),
    (error: unknown) => {
      process.stderr.write(`${(error as Error).stack}\n`);
      // process.exit() would wait for the store's writer thread, which may be busy.
      process.kill(process.pid, "SIGKILL");
    },
  );
});

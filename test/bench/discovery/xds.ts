// `npm run bench -- xds`: how long a change takes to reach many xDS streams, compared with a put and as many watches.
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Client, type ClientDuplexStream, credentials } from "@grpc/grpc-js";
import { WatchRequest, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { connect } from "../../../sdk/index.ts";
import { typeUrlOf } from "../../../tools/discovery/xds/envoy-types.ts";
import { startDiscoveryProcess } from "../../compat/interop/discovery-process.ts";
import { freePorts } from "../../support/free-ports.ts";
import { installedTargets } from "../../support/server-under-test.ts";
import { goValue } from "../../tools/discovery/http-support.ts";
import { adsPath, decodeResponse, encodeRequest } from "../../tools/discovery/xds-support.ts";
import { median } from "../lib/statistics.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, UsageError } from "../options.ts";

export const xdsUsage = `Usage: npm run bench -- xds [options]

Measures the time from the start of a put until the last subscriber has the change: for bare watches of a key, and for xDS streams
through \`quorate registry serve\`. They take turns, and medians are shown. Each subscriber has its own connection, and all use grpc-js
in this process. Unlike watches, xDS streams send an ACK, and here the ACK of one delays the others. So they are measured twice: with
ACKs after the last stream has the change, and with an ACK at once. Runs on Quorate, and on etcd if it is installed.
  --streams N    default 1000
  --instances N  default 10, of the service
  --runs N       default 40, after 10 to warm up
  --help
`;

const warmUpRuns = 10;
/** Lets the acknowledgements end, and exceeds the time for which discovery coalesces changes. */
const pauseMs = 300;

/** Subscribers that each receive one message per change. */
class Subscribers implements Disposable {
  readonly #clients: Client[] = [];
  readonly #calls: ClientDuplexStream<Buffer, Buffer>[] = [];
  #missing = 0;
  #isAckDeferred = false;
  readonly #deferred: (() => void)[] = [];
  #done = (): void => undefined;

  /** Resolves after the first response. `onResponse` returns the request with which to answer one, if any. */
  add(address: string, path: string, first: Buffer, onResponse: (bytes: Buffer) => Buffer | undefined): Promise<void> {
    const client = new Client(address, credentials.createInsecure(), { "grpc.use_local_subchannel_pool": 1 });
    const same = (bytes: Buffer): Buffer => bytes;
    const call = client.makeBidiStreamRequest(path, same, same);
    this.#clients.push(client);
    this.#calls.push(call);
    call.on("data", (bytes: Buffer) => {
      const answer = onResponse(bytes);
      if (answer !== undefined && this.#isAckDeferred) this.#deferred.push(() => call.write(answer));
      else if (answer !== undefined) call.write(answer);
      if (--this.#missing === 0) this.#done();
    });
    call.write(first);
    return new Promise((resolve, reject) => call.once("data", () => resolve()).on("error", reject));
  }

  async measureMs(change: () => Promise<unknown>, isAckDeferred = false): Promise<number> {
    for (const acknowledge of this.#deferred.splice(0)) acknowledge();
    this.#isAckDeferred = isAckDeferred;
    await sleep(pauseMs);
    this.#missing = this.#calls.length;
    const startMs = performance.now();
    const endMs = new Promise<number>((resolve) => (this.#done = () => resolve(performance.now())));
    await change();
    return (await endMs) - startMs;
  }

  [Symbol.dispose](): void {
    for (const call of this.#calls) call.cancel();
    for (const client of this.#clients) client.close();
  }
}

export async function runXds(args: readonly string[]): Promise<number> {
  const options = parseXdsOptions(args);
  if (options.help) {
    process.stdout.write(xdsUsage);
    return 0;
  }
  const rows: string[][] = [];
  for (const target of installedTargets()) {
    await using store = await target.start();
    await using client = await connect(store.endpoint);
    for (let index = 1; index < options.instances; index++) {
      await client.kv.put(`services/web/${index}`, goValue(`10.0.0.1:${index}`));
    }
    const xdsAddress = `127.0.0.1:${await freePorts(1)}`;
    await using _discovery = await startDiscoveryProcess([store], [`--xds-addr=${xdsAddress}`]);
    using watches = new Subscribers();
    using streams = new Subscribers();
    const watch = { requestUnion: { $case: "createRequest", value: { key: Buffer.from("bare") } } } as const;
    const create = Buffer.from(WatchRequest.encode(WatchRequest.fromPartial(watch)).finish());
    const subscription = { typeUrl: typeUrlOf("endpoints"), resourceNames: ["grpc/web"] };
    // All streams have the same nonces. Real clients would not share a processor to encode their requests.
    const acks = new Map<string, Buffer>();
    const ackOf = (bytes: Buffer): Buffer => {
      const { nonce } = decodeResponse(bytes);
      if (!acks.has(nonce)) acks.set(nonce, encodeRequest({ ...subscription, responseNonce: nonce }));
      return acks.get(nonce)!;
    };
    const storeAddress = new URL(store.endpoint).host;
    for (let count = 0; count < options.streams; count++) {
      await watches.add(storeAddress, "/etcdserverpb.Watch/Watch", create, (bytes) => void WatchResponse.decode(bytes));
      await streams.add(xdsAddress, adsPath, encodeRequest(subscription), ackOf);
    }
    const times: [number[], number[], number[]] = [[], [], []];
    for (let run = 1; run <= warmUpRuns + options.runs; run++) {
      const put = (key: string, host: string) => () => client.kv.put(`services/${key}`, goValue(`${host}:${run}`));
      times[0].push(await watches.measureMs(put("bare", "10.0.0.2")));
      times[1].push(await streams.measureMs(put("web/0", "10.0.0.2"), true));
      times[2].push(await streams.measureMs(put("web/0", "10.0.0.3")));
    }
    const [bare, ...xds] = times.map((each) => median(each.slice(warmUpRuns))) as [number, number, number];
    rows.push([target.name, bare.toFixed(1), ...xds.flatMap((ms) => [ms.toFixed(1), (ms / bare).toFixed(2)])]);
  }
  const titles = ["watches, ms", "xDS, ACK later, ms", "ratio", "xDS, ACK at once, ms", "ratio"].map((title) => ({
    title,
  }));
  process.stdout.write(`${formatTable([{ title: "store", align: "left" }, ...titles], rows)}\n`);
  return 0;
}

function parseXdsOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flags = { streams: text, instances: text, runs: text, help: { type: "boolean" } } as const;
  try {
    const { values } = parseArgs({ args: [...args], options: flags });
    return {
      streams: numberOf("streams", values.streams ?? "1000", 1),
      instances: numberOf("instances", values.instances ?? "10", 1),
      runs: numberOf("runs", values.runs ?? "40", 1),
      help: values.help ?? false,
    };
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}

// gRPC calls by name, against grpc-js's own round robin over addresses that a client has read from etcd; and xDS.
import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { typeUrlOf } from "../../../../tools/discovery/xds/envoy-types.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { adsPath, decodeResponse, encodeRequest } from "../../../tools/discovery/xds-support.ts";
import { timeOnce, times } from "../../lib/repeat.ts";
import { median } from "../../lib/statistics.ts";
import { type Bench, type Measure, type Row, row, timeOf, uniqueName } from "../bench.ts";
import { registryOf, serviceOf, value } from "../fixtures.ts";

const same = (bytes: Buffer): Buffer => bytes;
const echo = {
  path: "/bench.Echo/Echo",
  requestStream: false,
  responseStream: false,
  requestSerialize: same,
  requestDeserialize: same,
  responseSerialize: same,
  responseDeserialize: same,
};
const insecure = grpc.credentials.createInsecure();
const concurrentCalls = 100;

/** Times calls to N addresses of one server in this process, through the client that `connect` returns. */
function calls(connect: (bench: Bench, addresses: readonly string[]) => Promise<grpc.Client>): Measure {
  return async (bench, size) => {
    const server = new grpc.Server();
    bench.defer(() => server.forceShutdown());
    const respond: grpc.handleUnaryCall<Buffer, Buffer> = ({ request }, reply) => reply(null, request);
    server.addService({ echo }, { echo: respond });
    const bind = promisify(server.bindAsync.bind(server));
    const ports = await times(size, () => bind("127.0.0.1:0", grpc.ServerCredentials.createInsecure()));
    const client = await connect(
      bench,
      ports.map((port) => `127.0.0.1:${port}`),
    );
    bench.defer(() => client.close());
    const call = (): Promise<unknown> =>
      new Promise((resolve, reject) => {
        const options = { deadline: Date.now() + 30_000 };
        client.makeUnaryRequest(echo.path, same, same, Buffer.from(value), options, (error, response) =>
          error === null ? resolve(response) : reject(error),
        );
      });
    // The first calls open the connections.
    await times(concurrentCalls, call);
    return timeOf(async () => assert((await times(concurrentCalls, call)).every((text) => `${text}` === value)));
  };
}

async function byName({ sdk, client }: Bench, addresses: readonly string[]): Promise<grpc.Client> {
  const [registry, service] = [new sdk.Registry(client), uniqueName("echo")];
  await Promise.all(addresses.map((address) => registry.register({ service, address })));
  const channelOverride = registry.createGrpcChannel(grpc, service, { definition: { echo } });
  return new grpc.Client(service, insecure, { channelOverride });
}

async function byAddresses(_: Bench, addresses: readonly string[]): Promise<grpc.Client> {
  const config = JSON.stringify({ loadBalancingConfig: [{ round_robin: {} }] });
  return new grpc.Client(`ipv4:${addresses.join()}`, insecure, { "grpc.service_config": config });
}

const xdsChanges = 9;
/** Exceeds the time for which the registry server coalesces changes. */
const xdsPauseMs = 100;

async function xdsChange(bench: Bench, size: number): Promise<number> {
  const service = await serviceOf(bench, size);
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  await registryOf(bench, ["--check-allow=none", `--xds-addr=${address}`]);
  await using registration = await new bench.sdk.Registry(bench.client).register({
    service,
    address: "127.0.0.1:8081",
  });
  const client = new grpc.Client(address, insecure);
  const stream = client.makeBidiStreamRequest(adsPath, encodeRequest, decodeResponse);
  const subscription = { typeUrl: typeUrlOf("endpoints"), resourceNames: [`grpc/${service}`] };
  stream.on("data", ({ nonce }) => stream.write({ ...subscription, responseNonce: nonce }));
  stream.write(subscription);
  await once(stream, "data");
  const samples: number[] = [];
  for (let weight = 2; samples.length < xdsChanges; weight++) {
    await sleep(xdsPauseMs);
    samples.push(await timeOnce(() => Promise.all([once(stream, "data"), registration.update({ weight })])));
  }
  const cancelled = once(stream, "error");
  stream.cancel();
  await cancelled;
  client.close();
  return median(samples);
}

export const grpcRows: readonly Row[] = [
  row("grpc-calls", `${concurrentCalls} concurrent gRPC calls by name, to N instances`, 5, {
    quorate: calls(byName),
    etcd: calls(byAddresses),
  }),
  row("xds", "a change of N instances reaches an xDS client", 100, xdsChange),
];

// Starts a DNS server for a registry and sends queries to it.
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { connect as connectTcp } from "node:net";
import { type DecodedPacket, decode, encode, type Packet, RECURSION_DESIRED, type RecordType } from "dns-packet";
import { type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import type { Client } from "../../../sdk/index.ts";
import { discoveryDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { DiscoveryServer } from "../../../tools/discovery/discovery-server.ts";
import { MessageReader, prefixed } from "../../../tools/discovery/dns/tcp-messages.ts";
import type { RegistryView } from "../../../tools/discovery/registry-view.ts";

export interface TestDns extends AsyncDisposable {
  readonly port: number;
  /** Set if `serverUrls` is given. */
  readonly httpPort: number | undefined;
  readonly view: RegistryView;
}

export interface TestDnsOptions {
  readonly host?: string;
  readonly clock?: Clock;
  readonly logger?: StructuredLogger;
  readonly metrics?: PrometheusMetrics;
  readonly maxUdpPayloadBytes?: number;
  readonly upstreamPort?: number;
  readonly staleAfterMs?: number;
  readonly serverUrls?: readonly string[];
  readonly skyDomains?: readonly string[];
}

export async function startDns(client: Client, options: TestDnsOptions = {}): Promise<TestDns> {
  const { host = "127.0.0.1", upstreamPort, skyDomains = ["example.org"] } = options;
  const server = await DiscoveryServer.start({
    client,
    prefix: "",
    losses: { share: 0.5, keepMs: 60_000 },
    datacenter: "dc1",
    staleAfterMs: options.staleAfterMs,
    serverUrls: options.serverUrls?.map((url) => new URL(url)),
    http: options.serverUrls && { address: { host, port: 0 } },
    dns: {
      address: { host, port: 0 },
      domain: "quorate",
      ttlSeconds: 5,
      maxUdpPayloadBytes: options.maxUdpPayloadBytes,
      skydns: { prefix: "/skydns", domains: skyDomains },
      upstream: upstreamPort === undefined ? [] : [{ host: "127.0.0.1", port: upstreamPort }],
    },
    metrics: options.metrics ?? new PrometheusMetrics({ hasOwnProcess: false, described: discoveryDescriptions }),
    clock: options.clock ?? systemClock,
    logger: options.logger ?? silentLogger,
  });
  const { dnsPort, httpPort, view } = server;
  return { port: dnsPort!, httpPort, view, [Symbol.asyncDispose]: () => server.close(1_000) };
}

export interface AskOptions {
  readonly isTcp?: boolean;
  /** The EDNS UDP payload size. If absent, the query has no OPT record. */
  readonly udpBytesMax?: number;
}

let queryCount = 0;

/** Sends one query and returns the decoded response. */
export async function ask(
  port: number,
  name: string,
  type: RecordType | "ANY",
  { isTcp = false, udpBytesMax }: AskOptions = {},
): Promise<DecodedPacket & { readonly length: number; readonly rcode: string }> {
  const query: Packet = {
    type: "query",
    id: 1 + (queryCount++ % 65_000),
    flags: RECURSION_DESIRED,
    questions: [{ name, type: type as RecordType }],
  };
  if (udpBytesMax !== undefined) {
    query.additionals = [
      {
        type: "OPT",
        name: ".",
        udpPayloadSize: udpBytesMax,
        extendedRcode: 0,
        ednsVersion: 0,
        flags: 0,
        flag_do: false,
        options: [],
      },
    ];
  }
  const answer = await send(port, encode(query), isTcp);
  const decoded = decode(answer);
  if (decoded.id !== query.id) throw new Error("the answer is to another question");
  return { ...decoded, length: answer.length } as unknown as ReturnType<typeof ask> extends Promise<infer T>
    ? T
    : never;
}

export async function send(port: number, packet: Buffer, isTcp = false): Promise<Buffer> {
  if (isTcp) {
    const socket = connectTcp(port, "127.0.0.1");
    try {
      return await new Promise((resolve, reject) => {
        const reader = new MessageReader(resolve);
        socket.on("data", (bytes: Buffer) => reader.read(bytes)).on("error", reject);
        socket.write(prefixed(packet));
      });
    } finally {
      socket.destroy();
    }
  }
  const socket = createSocket("udp4");
  try {
    socket.send(packet, port, "127.0.0.1");
    const [answer] = (await once(socket, "message", { signal: AbortSignal.timeout(10_000) })) as [Buffer];
    return answer;
  } finally {
    socket.close();
  }
}

// Generates malformed DNS packets and checks the responses.
import assert from "node:assert/strict";
import { decode, encode, type RecordType } from "dns-packet";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { Responder } from "../../../../tools/discovery/dns/responder.ts";
import { ReverseZone } from "../../../../tools/discovery/dns/reverse-zone.ts";
import { ServiceZone } from "../../../../tools/discovery/dns/service-zone.ts";
import { RegistryView } from "../../../../tools/discovery/registry-view.ts";

const udpBytesMax = 1_232;
const instances = 60;
const names = [
  "web.service.quorate",
  "_grpc._tcp.web.service.quorate",
  "quorate",
  "1.0.0.10.in-addr.arpa",
  "nobody.example",
];
const types: readonly RecordType[] = ["A", "AAAA", "SRV", "TXT", "PTR", "SOA", "NS", "AXFR"];

function question(random: SeededRandom): Buffer {
  const udpPayloadSize = random.below(0x1_0000);
  return encode({
    type: "query",
    id: random.below(0x1_0000),
    questions: [{ name: names[random.below(names.length)]!, type: types[random.below(types.length)]! }],
    additionals:
      random.below(2) === 0
        ? []
        : [
            {
              type: "OPT",
              name: ".",
              udpPayloadSize,
              extendedRcode: 0,
              ednsVersion: 0,
              flags: 0,
              flag_do: false,
              options: [],
            },
          ],
  });
}

/** Returns a query with bytes flipped, truncated, duplicated or randomized. */
function spoil(packet: Buffer, random: SeededRandom): Buffer {
  let bytes = packet;
  for (let faults = random.below(4); faults >= 0; faults--) {
    const at = random.below(bytes.length + 1);
    switch (random.below(5)) {
      case 0:
        bytes = Buffer.from(bytes);
        if (at < bytes.length) bytes[at] = random.below(256);
        break;
      case 1:
        bytes = bytes.subarray(0, at);
        break;
      case 2:
        bytes = Buffer.concat([bytes.subarray(0, at), bytes.subarray(random.below(bytes.length + 1))]);
        break;
      case 3:
        bytes = Buffer.concat([bytes, Buffer.from(Array.from({ length: random.below(40) }, () => random.below(256)))]);
        break;
      default:
        // The counts and flags determine how the rest of the packet is parsed.
        bytes = Buffer.from(bytes);
        if (bytes.length > 12) bytes[2 + random.below(10)] = random.below(256);
    }
  }
  return bytes;
}

function evaluate(
  packet: Buffer,
  answer: Buffer | Promise<unknown> | undefined,
  isTcp: boolean,
): "answered" | "ignored" {
  if (answer === undefined) {
    assert(packet.length < 12 || (packet[2]! & 0x80) !== 0, "only packets that are not queries may be ignored");
    return "ignored";
  }
  assert(Buffer.isBuffer(answer), "the query is not forwarded");
  assert(isTcp || answer.length <= udpBytesMax, `${answer.length} bytes are too many`);
  assert.deepEqual(answer.subarray(0, 2), packet.subarray(0, 2));
  const { type } = decode(answer);
  assert.equal(type, "response");
  return "answered";
}

/** Sends `count` packets, calling `onProgress` periodically. Returns the number of each outcome. */
export async function fuzzDns(
  seed: number,
  count: number,
  onProgress: (done: number) => void = () => undefined,
): Promise<{ readonly answered: number; readonly ignored: number }> {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const metadata = { ports: { grpc: 9_443 }, tags: ["v2"] };
  const puts = Array.from({ length: instances }, (_, index) => {
    const Addr = `10.0.0.${index + 1}:80`;
    return client.kv.put(`services/web/${Addr}`, JSON.stringify({ Op: 0, Addr, Metadata: metadata }));
  });
  await Promise.all(puts);
  const view = new RegistryView(client, {
    prefix: "",
    losses: { share: 0.5, keepMs: 0 },
    clock: systemClock,
    logger: silentLogger,
  });
  try {
    await view.ready;
    const ttlSeconds = 5;
    const services = new ServiceZone(view, { domain: "quorate", datacenter: "dc1", ttlSeconds, ownAddresses: [] });
    const reverse = new ReverseZone(view, { ttlSeconds, nameOf: (service) => services.nameOf(service) });
    const responder = new Responder({ zones: [services, reverse], upstream: undefined, ttlSeconds });
    const random = createRandom(seed);
    const outcomes = { answered: 0, ignored: 0 };
    for (let index = 1; index <= count; index++) {
      const packet = spoil(question(random), random);
      const isTcp = random.below(8) === 0;
      try {
        outcomes[evaluate(packet, responder.respond(packet, isTcp), isTcp)] += 1;
      } catch (error) {
        throw new Error(`packet ${index} of seed ${seed}, ${isTcp ? "TCP" : "UDP"}: ${packet.toString("hex")}`, {
          cause: error,
        });
      }
      if (index % 10_000 === 0) {
        onProgress(index);
        await new Promise(setImmediate);
      }
    }
    const asked = encode({ type: "query", questions: [{ name: names[0]!, type: "A" }] });
    assert.equal(decode((await responder.respond(asked, true))!).answers?.length, instances, "it still answers");
    return outcomes;
  } finally {
    await view.close();
  }
}

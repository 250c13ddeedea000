// What the RFCs require of every response: EDNS (RFC 6891), and the DO and CD bits (RFC 3225, 4035).
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Answer, CHECKING_DISABLED, DNSSEC_OK, decode, encode, type OptAnswer, type Packet } from "dns-packet";
import type { Zone } from "../../../tools/discovery/dns/records.ts";
import { Responder } from "../../../tools/discovery/dns/responder.ts";

const zone: Zone = {
  find: ({ labels }) =>
    labels[0] === "web"
      ? { kind: "known", records: [{ type: "A", ttlSeconds: 5, data: "10.0.0.1" }], zone: undefined, version: () => 1 }
      : undefined,
};
const responder = new Responder({ zones: [zone], upstream: undefined, ttlSeconds: 5 });

const opt = (flags: number, ednsVersion = 0): Answer =>
  ({ type: "OPT", name: ".", udpPayloadSize: 1232, flags, ednsVersion }) as OptAnswer;
const web = { name: "web.quorate", type: "A" } as const;
const soa: Answer = { type: "SOA", name: "quorate", data: { mname: "ns.quorate", rname: "root.quorate" } };
const [noError, formatError, notImplemented, refused, badVersion] = [0, 1, 4, 5, 16];

const queries: readonly (readonly [name: string, code: number, packet: Packet, ednsVersion?: number])[] = [
  ["a known name", noError, { questions: [web] }],
  ["the class ANY", noError, { questions: [{ ...web, class: "ANY" }] }],
  ["another zone", refused, { questions: [{ name: "example.org", type: "A" }] }],
  ["an incremental transfer", refused, { questions: [{ name: "quorate", type: "IXFR" }], authorities: [soa] }],
  ["no question", formatError, {}],
  ["two questions", formatError, { questions: [web, web] }],
  ["an answer", formatError, { questions: [web], answers: [soa] }],
  ["a name of more than 255 bytes", formatError, { questions: [{ ...web, name: `${"a.".repeat(300)}quorate` }] }],
  ["an update", notImplemented, { flags: 5 << 11, questions: [web], authorities: [soa] }],
  ["an unknown opcode without a question", notImplemented, { flags: 15 << 11 }],
  ["an unknown EDNS version", badVersion, { questions: [web] }, 1],
];

function respondTo(packet: Packet, isTcp = false) {
  const response = decode(responder.respond(encode({ type: "query", ...packet }), isTcp) as Buffer);
  const opts = (response.additionals ?? []).filter((record) => record.type === "OPT");
  return { ...response, opts, code: ((opts[0]?.extendedRcode ?? 0) << 4) | (response.flags! & 15) };
}

test("a response has an OPT record if its query has one, and repeats the DO and CD bits", () => {
  for (const [name, code, packet, version] of queries) {
    // Each combination is sent twice, because the second response comes from the cache.
    for (let bits = 0; bits < 16; bits++) {
      const [isDnssecOk, isUnchecked, isTcp] = [1, 2, 4].map((bit) => (bits & bit) !== 0);
      const flags = (packet.flags ?? 0) | (isUnchecked ? CHECKING_DISABLED : 0);
      // The unknown flag 0x40 must not be repeated.
      const additionals = [opt(0x40 | (isDnssecOk ? DNSSEC_OK : 0), version)];
      const response = respondTo({ ...packet, flags, additionals }, isTcp);
      assert.deepEqual(
        [response.code, response.flag_cd, response.opts.map(({ flags, ednsVersion }) => [flags, ednsVersion])],
        [code, isUnchecked, [[isDnssecOk ? DNSSEC_OK : 0, 0]]],
        name,
      );
      assert.equal(response.answers?.length, code === noError ? 1 : 0, name);
    }
    assert.deepEqual(respondTo(packet).opts, [], name);
  }
});

test("two OPT records are a format error", () => {
  const { code, opts } = respondTo({ questions: [web], additionals: [opt(0), opt(0)] });
  assert.deepEqual([code, opts.length], [formatError, 1]);
});

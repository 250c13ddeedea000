// Tests conversion between JSON and protobuf. The expected errors were recorded from etcd 3.5.30.
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  AuthUserAddRequest,
  LeaseGrantRequest,
  PutRequest,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { JsonError, JsonValues } from "../../../../server/services/gateway/json-values.ts";
import { messageFromJson } from "../../../../server/services/gateway/message-from-json.ts";
import { JsonWriter } from "../../../../server/services/gateway/message-to-json.ts";

/** Parses the messages of a single-chunk body. */
function read(type: string, body: string): Uint8Array[] {
  const values = new JsonValues();
  const complete = values.push(Buffer.from(body).toString("latin1"));
  const last = values.end();
  if (last !== undefined) complete.push(last);
  return complete.map((json) => {
    const reading = messageFromJson(`etcdserverpb.${type}`, json);
    for (let step = reading.next(); ; step = reading.next()) if (step.done === true) return step.value;
  });
}

const rejections: readonly (readonly [type: string, body: string, message: string])[] = [
  ["RangeRequest", "null", "proto: syntax error (line 1:1): unexpected token null"],
  ["RangeRequest", "[]", "proto: syntax error (line 1:1): unexpected token ["],
  ["RangeRequest", ' "a"', 'proto: syntax error (line 1:1): unexpected token "a"'],
  ["RangeRequest", "12", "proto: syntax error (line 1:1): unexpected token 12"],
  ["RangeRequest", "{", "unexpected EOF"],
  ["RangeRequest", "  nul", "unexpected EOF"],
  ["RangeRequest", '{"key":', "unexpected EOF"],
  ["RangeRequest", "-", "unexpected EOF"],
  ["RangeRequest", "}", "invalid character '}' looking for beginning of value"],
  ["RangeRequest", "abc", "invalid character 'a' looking for beginning of value"],
  ["RangeRequest", "[}", "invalid character '}' looking for beginning of value"],
  ["RangeRequest", "[1,]", "invalid character ']' looking for beginning of value"],
  ["RangeRequest", "[1 2]", "invalid character '2' after array element"],
  ["RangeRequest", '{"a":]', "invalid character ']' looking for beginning of value"],
  ["RangeRequest", '{"a":1 2}', "invalid character '2' after object key:value pair"],
  ["RangeRequest", '{"a":01}', "invalid character '1' after object key:value pair"],
  ["RangeRequest", "{'key':1}", "invalid character '\\'' looking for beginning of object key string"],
  ["RangeRequest", "{,}", "invalid character ',' looking for beginning of object key string"],
  ["RangeRequest", '{"key":"YQ",}', "invalid character '}' looking for beginning of object key string"],
  ["RangeRequest", '{"key" "YQ"}', "invalid character '\"' after object key"],
  ["RangeRequest", '{"a" \\', "invalid character '\\\\' after object key"],
  ["RangeRequest", '{"a" \x01', "invalid character '\\x01' after object key"],
  ["RangeRequest", '{"a" é', "invalid character 'Ã' after object key"],
  ["RangeRequest", '{"key":"YQ\n"}', "invalid character '\\n' in string literal"],
  ["RangeRequest", '{"key":"\\x"}', "invalid character 'x' in string escape code"],
  ["RangeRequest", '{"a":"\\u12x4"}', "invalid character 'x' in \\u hexadecimal character escape"],
  ["RangeRequest", '{"a":tru}', "invalid character '}' in literal true (expecting 'e')"],
  ["RangeRequest", '{"a":faxse}', "invalid character 'x' in literal false (expecting 'l')"],
  ["RangeRequest", '{"a":-x}', "invalid character 'x' in numeric literal"],
  ["RangeRequest", '{"a":1.x}', "invalid character 'x' after decimal point in numeric literal"],
  ["RangeRequest", '{"a":1ex}', "invalid character 'x' in exponent of numeric literal"],
  ["RangeRequest", '{"a":1e+x}', "invalid character 'x' in exponent of numeric literal"],
  ["RangeRequest", `{"a":${"[".repeat(10_000)}`, "invalid character '[' exceeded max depth"],
  ["RangeRequest", '{"key":1}', "proto: (line 1:8): invalid value for bytes field key: 1"],
  ["RangeRequest", '{"key":"Y"}', 'proto: (line 1:8): invalid value for bytes field key: "Y"'],
  ["RangeRequest", '\n\n  {"key":\n "Y"}', 'proto: (line 2:2): invalid value for bytes field key: "Y"'],
  ["RangeRequest", '{"foo":"é","key": "Y"}', 'proto: (line 1:19): invalid value for bytes field key: "Y"'],
  ["RangeRequest", '{"key":"YQ\\n=="}', 'proto: (line 1:8): invalid value for bytes field key: "YQ\\n=="'],
  ["RangeRequest", '{"range_end":"-_+/"}', 'proto: (line 1:14): invalid value for bytes field rangeEnd: "-_+/"'],
  ["RangeRequest", '{"key":"YQ==","key":"YQ=="}', 'proto: (line 1:15): duplicate field "key"'],
  ["RangeRequest", '{"range_end":"YQ==","rangeEnd":"YQ=="}', 'proto: (line 1:21): duplicate field "rangeEnd"'],
  ["RangeRequest", '{"limit":1.5}', "proto: (line 1:10): invalid value for int64 field limit: 1.5"],
  ["RangeRequest", '{"limit":"0x10"}', 'proto: (line 1:10): invalid value for int64 field limit: "0x10"'],
  ["RangeRequest", '{"limit":" 1"}', 'proto: (line 1:10): invalid value for int64 field limit: " 1"'],
  ["RangeRequest", '{"limit":""}', 'proto: (line 1:10): invalid value for int64 field limit: ""'],
  ["RangeRequest", '{"limit":1e400}', "proto: (line 1:10): invalid value for int64 field limit: 1e400"],
  [
    "RangeRequest",
    '{"limit":9223372036854775808}',
    "proto: (line 1:10): invalid value for int64 field limit: 9223372036854775808",
  ],
  ["RangeRequest", '{"limit":[]}', "proto: (line 1:10): invalid value for int64 field limit: ["],
  ["RangeRequest", '{"serializable":"true"}', 'proto: (line 1:17): invalid value for bool field serializable: "true"'],
  ["RangeRequest", '{"sort_order":true}', "proto: (line 1:15): invalid value for enum field sortOrder: true"],
  [
    "RangeRequest",
    '{"sort_order":99999999999}',
    "proto: (line 1:15): invalid value for enum field sortOrder: 99999999999",
  ],
  ["MoveLeaderRequest", '{"targetID":-1}', "proto: (line 1:13): invalid value for uint64 field targetID: -1"],
  ["TxnRequest", '{"success":1}', "proto: syntax error (line 1:12): unexpected token 1"],
  ["TxnRequest", '{"success":[null]}', "proto: syntax error (line 1:13): unexpected token null"],
  [
    "TxnRequest",
    '{"success":[{"request_put":{"key":"YQ"},"requestRange":{"key":"YQ"}}]}',
    'proto: (line 1:41): error parsing "requestRange", oneof etcdserverpb.RequestOp.request is already set',
  ],
  ["MemberAddRequest", '{"peerURLs":"x"}', 'proto: syntax error (line 1:13): unexpected token "x"'],
  ["MemberAddRequest", '{"peerURLs":[1]}', "proto: (line 1:14): invalid value for string field peerURLs: 1"],
];

test("invalid JSON is rejected with etcd's messages", () => {
  for (const [type, body, message] of rejections) {
    assert.throws(() => read(type, body), new JsonError(message), body.slice(0, 100));
  }
});

test("a lone surrogate is rejected", () => {
  const message = 'proto: syntax error (line 1:9): invalid escape code "\\udc00" in string';
  assert.throws(() => read("AuthUserAddRequest", '{"name":"a\\udc00b"}'), new JsonError(message));
});

test("all JSON spellings of a message are accepted", () => {
  const range = (body: string): RangeRequest => RangeRequest.decode(read("RangeRequest", body)[0]!);
  assert.equal(range('{"limit":1e1}').limit, 10n);
  assert.equal(range('{"limit":"100e-1"}').limit, 10n);
  assert.equal(range('{"limit":10.0}').limit, 10n);
  assert.equal(range('{"limit":null}').limit, 0n);
  assert.equal(range('{"sortOrder":"DESCEND"}').sortOrder, 2);
  assert.equal(range('{"sort_order":2}').sortOrder, 2);
  assert.equal(range('{"sort_order":"NOBODY"}').sortOrder, 0);
  assert.equal(range('{"a":{"key":[1,"}",{}]},"count_only":true}').countOnly, true);
  for (const text of ["+/9h", "-_9h"]) assert.deepEqual([...range(`{"key":"${text}"}`).key], [0xfb, 0xff, 0x61]);
  for (const text of ["YQ==", "YQ", "Y\\u0051"]) assert.deepEqual([...range(`{"key":"${text}"}`).key], [0x61]);
  const put = PutRequest.decode(read("PutRequest", '{"lease":7587869123456789123}')[0]!);
  assert.equal(put.lease, 7587869123456789123n, "no digit is lost");
  const grant = LeaseGrantRequest.decode(read("LeaseGrantRequest", '{"ID":-5,"TTL":"1"}')[0]!);
  assert.deepEqual(grant, { ID: -5n, TTL: 1n });
  const user = AuthUserAddRequest.decode(read("AuthUserAddRequest", '{"name":"\\ud800\\udc00 é\\"\\n"}')[0]!);
  assert.equal(user.name, '\u{10000} é"\n');
  const txn = TxnRequest.decode(
    read(
      "TxnRequest",
      '{"compare":[{"target":"VERSION","version":0}],"success":[{"request_put":null,"requestRange":{}}]}',
    )[0]!,
  );
  assert.deepEqual(txn.compare[0]?.targetUnion, { $case: "version", value: 0n });
  assert.equal(txn.success[0]?.request?.$case, "requestRange");
});

test("chunk boundaries do not affect parsing", () => {
  const body = ' {"a":[1.5e3,"\\u0041\\"",{}]}\n12 {"b":null}{} -0.5e-1 "x" [] true ';
  const whole = ['{"a":[1.5e3,"\\u0041\\"",{}]}', "12", '{"b":null}', "{}", "-0.5e-1", '"x"', "[]", "true"];
  for (let size = 1; size <= body.length; size++) {
    const values = new JsonValues();
    const found: string[] = [];
    for (let at = 0; at < body.length; at += size) found.push(...values.push(body.slice(at, at + size)));
    assert.equal(values.end(), undefined);
    assert.deepEqual(found, whole, `in pieces of ${size}`);
  }
});

test("responses omit zero values", () => {
  const write = (type: string, wire: readonly number[]): string =>
    new JsonWriter(`etcdserverpb.${type}`, Uint8Array.from(wire)).next();
  assert.equal(write("RangeResponse", []), "{}");
  assert.equal(write("RangeResponse", [0x0a, 0x00, 0x18, 0x00, 0x20, 0x01]), '{"header":{},"count":"1"}');
  assert.equal(write("LeaseLeasesResponse", [0x12, 0x00, 0x12, 0x02, 0x08, 0x07]), '{"leases":[{},{"ID":"7"}]}');
  assert.equal(write("Compare", [0x18, 0x00, 0x20, 0x00]), '{"version":"0"}', "but not what was chosen");
  const large = [0x08, ...Array<number>(9).fill(0xff), 0x01];
  assert.equal(write("ResponseHeader", large), '{"cluster_id":"18446744073709551615"}');
  assert.equal(write("LeaseStatus", large), '{"ID":"-1"}');
});

test("a large value is written in several chunks", () => {
  const values = [49_151, 49_152, 49_153, 98_304, 1_000_000].map((size) => Buffer.alloc(size, "value"));
  const message = RangeResponse.encode(RangeResponse.fromPartial({ kvs: values.map((value) => ({ value })) })).finish();
  const writer = new JsonWriter("etcdserverpb.RangeResponse", message);
  const chunks: string[] = [];
  while (!writer.isDone) chunks.push(writer.next());
  assert(chunks.every(({ length }) => length < 140_000));
  assert(chunks.join("") === JSON.stringify({ kvs: values.map((value) => ({ value: value.toString("base64") })) }));
});

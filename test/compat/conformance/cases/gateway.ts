// The JSON gateway as real clients use it. Requests are literal JSON, so field spelling is tested too.
import type { Case, Group } from "../case.ts";
import { id, json, rev } from "../steps.ts";

const a = "YQ==";
const b = "Yg==";
const put = (key: string, value: string, more: object = {}) => json("kv/put", { key, value, ...more });
const txn = (compare: object[], success: object[], failure?: object[]) =>
  json("kv/txn", { compare, success, ...(failure === undefined ? {} : { failure }) });

/** Builds single-request cases from a name, path and body. */
const single = (requests: readonly (readonly [name: string, path: string, body: string])[]): Case[] =>
  requests.map(([name, path, body]) => ({
    name,
    setup: [put("a", "1"), put("b", "2"), put("a", "3")],
    steps: [json(path, body)],
  }));

const member = { key: "/service/batman/members/one", value: '{"state":"running"}' };
const leader = "/service/batman/leader";

/** The requests of Patroni 4.1 with one PostgreSQL server, from startup to a leader change. */
const patroni: Case = {
  name: "Patroni",
  steps: [
    json("cluster/member/list"),
    json("lease/grant", { TTL: 30 }, { as: "lease" }),
    json("kv/range", { key: "/service/batman/", range_end: "/service/batman0", serializable: true }),
    json(
      "watch",
      {
        create_request: { key: "/service/batman/", range_end: "/service/batman0", start_revision: rev(1), filters: [] },
      },
      { lines: 1 },
    ),
    json("kv/txn", {
      compare: [{ target: "CREATE", create_revision: "0", key: "/service/batman/initialize" }],
      success: [{ request_put: { key: "/service/batman/initialize", value: "" } }],
    }),
    put(member.key, member.value, { lease: id("lease") }),
    put("/service/batman/config", '{"ttl":30}'),
    json("kv/txn", {
      compare: [{ target: "CREATE", create_revision: "0", key: leader }],
      success: [{ request_put: { key: leader, value: "one", lease: id("lease") } }],
    }),
    json("kv/txn", {
      compare: [{ target: "CREATE", create_revision: "0", key: leader }],
      success: [{ request_put: { key: leader, value: "two", lease: id("lease") } }],
    }),
    json("lease/keepalive", { ID: id("lease") }),
    json("kv/range", { key: "/service/batman/", range_end: "/service/batman0", serializable: false }),
    json("kv/txn", {
      compare: [{ target: "MOD", mod_revision: rev(3), key: "/service/batman/config" }],
      success: [{ request_put: { key: "/service/batman/config", value: '{"ttl":20}' } }],
    }),
    json("kv/txn", {
      compare: [{ target: "VALUE", value: "one", key: leader }],
      success: [{ request_delete_range: { key: leader } }],
    }),
    json(
      "watch",
      {
        create_request: { key: "/service/batman/", range_end: "/service/batman0", start_revision: rev(1), filters: [] },
      },
      { lines: 2 },
    ),
    json("lease/revoke", { ID: id("lease") }),
  ],
};

/** etcd3gw 2.7 locks, which send the lease ID as an unquoted 63-bit number. */
const etcd3gw: Case = {
  name: "etcd3gw",
  steps: [
    json("maintenance/status"),
    json("lease/grant", '{"TTL":60,"ID":7587869123456789123}'),
    json(
      "kv/txn",
      `{"compare":[{"key":"${a}","result":"EQUAL","target":"CREATE","create_revision":0}],"success":[{"request_put":{"key":"${a}","value":"MQ==","lease":7587869123456789123}}],"failure":[{"request_range":{"key":"${a}"}}]}`,
    ),
    json("kv/lease/timetolive", '{"ID":7587869123456789123,"keys":true}'),
    json("lease/keepalive", '{"ID":7587869123456789123}'),
    json("kv/deleterange", `{"key":"${a}"}`),
    json("kv/lease/revoke", '{"ID":7587869123456789123}'),
    json("kv/lease/revoke", '{"ID":7587869123456789123}'),
    json("kv/lease/leases", ""),
  ],
};

const compares: readonly (readonly [name: string, compare: object])[] = [
  ["a version of a key that is not there", { key: "x", target: "VERSION" }],
  ["without a target", { key: "a" }],
  ["without a target, a key that is not there", { key: "x" }],
  ["a result nobody knows", { key: "a", result: "NOT-EQUAL", target: "VERSION", version: 2 }],
  ["a result by number", { key: "a", result: 3, target: 0, version: "1" }],
  ["a value of a key that is not there", { key: "x", target: "VALUE", value: "" }],
  ["another value of a key that is not there", { key: "x", result: "NOT_EQUAL", target: "VALUE", value: "1" }],
  ["a value", { key: "a", target: "VALUE", value: "3" }],
  ["a later revision", { key: "a", result: "GREATER", target: "MOD", mod_revision: rev(2) }],
  ["a range", { key: "a", range_end: "c", result: "GREATER", target: "CREATE", create_revision: 0 }],
  ["a lease", { key: "a", target: "LEASE", lease: 0 }],
  ["a target with another one's value", { key: "a", target: "MOD", version: 2 }],
];

export const gateway: Group = {
  name: "gateway",
  cases: [
    patroni,
    etcd3gw,
    ...single([
      ["a key", "kv/range", `{"key":"${a}"}`],
      ["a prefix, in the other spelling", "kv/range", `{"key":"${a}","rangeEnd":"Yw"}`],
      ["both spellings", "kv/range", `{"key":"${a}","range_end":"${b}","rangeEnd":"${b}"}`],
      ["a field twice", "kv/range", `{"key":"${a}","key":"${a}"}`],
      ["a field that nobody knows", "kv/range", `{"key":"${a}","unknown":{"key":[1,{"a":null}]}}`],
      ["null in place of a value", "kv/range", `{"key":"${a}","limit":null,"sort_order":null,"serializable":null}`],
      ["what follows a message", "kv/range", `{"key":"${a}"} {"key":`],
      ["spaces around", "kv/range", ` \r\n\t{ "key" : "${a}" , "limit" : 1 }\n`],
      ["escapes", "kv/range", '{"\\u006bey":"Y\\u0051=\\u003d"}'],
      ["the whole store", "kv/range", '{"key":"AA==","range_end":"AA=="}'],
      ["a limit", "kv/range", '{"key":"AA==","range_end":"AA==","limit":"1"}'],
      ["a limit with an exponent", "kv/range", '{"key":"AA==","range_end":"AA==","limit":1e0}'],
      ["a limit with a point", "kv/range", '{"key":"AA==","range_end":"AA==","limit":10e-1}'],
      ["half a limit", "kv/range", '{"key":"AA==","range_end":"AA==","limit":1.5}'],
      ["a limit in hexadecimal", "kv/range", '{"key":"AA==","range_end":"AA==","limit":"0x1"}'],
      ["a limit of 64 bits", "kv/range", '{"key":"AA==","range_end":"AA==","limit":9223372036854775808}'],
      ["a limit below zero", "kv/range", '{"key":"AA==","range_end":"AA==","limit":-1}'],
      ["keys only", "kv/range", '{"key":"AA==","range_end":"AA==","keys_only":true}'],
      ["a count", "kv/range", '{"key":"AA==","range_end":"AA==","count_only":true}'],
      ["an order by name", "kv/range", '{"key":"AA==","range_end":"AA==","sort_order":"DESCEND"}'],
      ["an order by number", "kv/range", '{"key":"AA==","range_end":"AA==","sort_order":2,"sort_target":"MOD"}'],
      ["an order that nobody knows", "kv/range", '{"key":"AA==","range_end":"AA==","sort_order":"BACKWARDS"}'],
      ["an order as a text of a number", "kv/range", '{"key":"AA==","range_end":"AA==","sort_order":"2"}'],
      ["a key in the URL alphabet", "kv/put", '{"key":"_-8","value":"_-8"}'],
      ["a key in the standard alphabet", "kv/put", '{"key":"/+8=","value":"/+8="}'],
      ["a key in both alphabets", "kv/put", '{"key":"/-8=","value":"YQ=="}'],
      ["a key with too much padding", "kv/put", '{"key":"YWE==","value":"YQ=="}'],
      ["a key with line breaks", "kv/put", '{"key":"YW\\nFh\\r\\nYQ","value":"YQ=="}'],
      ["a key in plain text", "kv/put", '{"key":"hello","value":"YQ=="}'],
      ["a put that wants the value before", "kv/put", `{"key":"${a}","value":"NA==","prev_kv":true}`],
      ["a put that keeps the value", "kv/put", `{"key":"${a}","ignore_value":true}`],
      ["a put that keeps the value of no key", "kv/put", '{"key":"eA==","ignore_value":true}'],
      ["a put on a lease that is not there", "kv/put", `{"key":"${a}","lease":"9"}`],
      ["a deletion", "kv/deleterange", `{"key":"${a}"}`],
      ["a deletion that wants to see", "kv/deleterange", '{"key":"AA==","range_end":"AA==","prev_kv":true}'],
      ["a txn of nothing", "kv/txn", "{}"],
      ["a txn with an operation of nothing", "kv/txn", '{"success":[{}]}'],
      ["a txn with an operation twice", "kv/txn", `{"success":[{"request_put":{"key":"${a}"},"request_range":{}}]}`],
      ["a txn with null in a list", "kv/txn", '{"success":[null]}'],
      ["a compaction of the future", "kv/compaction", '{"revision":"99999999"}'],
      ["a lease without time", "lease/grant", '{"ID":5}'],
      ["a lease of too much time", "lease/grant", '{"ID":5,"TTL":"9000000001"}'],
      ["a lease with an id below zero", "lease/grant", '{"ID":-5,"TTL":100}'],
      ["an alarm that is none", "maintenance/alarm", '{"action":"GET","alarm":"NOSPACE"}'],
    ]),
    ...compares.map(([name, compare]) => ({
      name: `a txn that compares ${name}`,
      setup: [put("a", "1"), put("b", "2"), put("a", "3")],
      steps: [txn([compare], [{ request_range: { key: "a" } }], [{ request_delete_range: { key: "a" } }])],
    })),
    {
      name: "a txn inside a txn",
      setup: [put("a", "1")],
      steps: [
        txn(
          [],
          [
            {
              request_txn: {
                compare: [{ key: "a", target: "VERSION", version: 1 }],
                success: [{ request_put: { key: "b" } }],
              },
            },
            { requestPut: { key: "c", prevKv: true } },
          ],
        ),
      ],
    },
    {
      name: "a watch of the past",
      setup: [put("a", "1"), put("a", "2"), json("kv/deleterange", { key: "a" })],
      steps: [json("watch", { create_request: { key: "a", start_revision: rev(1), prev_kv: true } }, { lines: 2 })],
    },
    {
      name: "a watch of what was compacted",
      setup: [put("a", "1"), put("a", "2"), json("kv/compaction", { revision: rev(2), physical: true })],
      steps: [json("watch", { create_request: { key: "a", start_revision: rev(1) } }, { lines: 2 })],
    },
    {
      name: "several watches in one body, one of them cancelled",
      steps: [
        json(
          "watch",
          '{"create_request":{"key":"YQ"}} {"create_request":{"key":"Yg"}}\n{"cancel_request":{"watch_id":1}}',
          {
            lines: 3,
          },
        ),
      ],
    },
    {
      name: "a watch and then nonsense",
      steps: [
        '{"create_request":{"key":"YQ"}} nonsense {"create_request":{"key":"Yg"}}',
        '{"create_request":{"key":"YQ"}} {"create_request":{"key":1}}',
      ].map((body) => json("watch", body, { lines: 1, silentMs: 300 })),
    },
    {
      name: "a watch that asks for nothing",
      steps: [json("watch", "{}", { silentMs: 200 }), json("watch", "", { silentMs: 200 })],
    },
    {
      name: "keepalives",
      setup: [json("lease/grant", { ID: 7, TTL: 100 })],
      steps: [
        json("lease/keepalive", '{"ID":7}'),
        json("lease/keepalive", '{"ID":7}{"ID":"8"} {"ID":7}'),
        json("lease/keepalive", '{"ID":7}{"ID":"x"} {"ID":7}'),
        json("lease/keepalive", "{}"),
        json("lease/keepalive", ""),
      ],
    },
  ],
};

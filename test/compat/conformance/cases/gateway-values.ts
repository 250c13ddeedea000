// The JSON encodings of numbers, bytes, enums and lists that the gateway accepts, and their limits.
import type { Case, Group } from "../case.ts";
import { json } from "../steps.ts";

const a = "YQ==";
type Row = readonly [name: string, ...bodies: readonly string[]];

const before = [json("kv/put", { key: "a", value: "1" }), json("kv/put", { key: "b", value: "2" })];
const casesOf = (path: string, rows: readonly Row[]): readonly Case[] =>
  rows.map(([name, ...bodies]) => ({
    name,
    setup: before,
    steps: bodies.map((body) => json(path, body)),
  }));

/** Uses each value as the limit of a range over all keys. */
const limits = (...values: readonly string[]): readonly string[] =>
  values.map((value) => `{"key":"AA==","range_end":"AA==","keys_only":true,"limit":${value}}`);
const keysOf = (...values: readonly string[]): readonly string[] => values.map((value) => `{"key":${value}}`);

const numbers: readonly Row[] = [
  ["a number as text", ...limits('"1"', '"01"', '"-1"')],
  ["a number as text with spaces", ...limits('" 1"', '"1 "', '"1\\n"')],
  ["a number as text with a sign", ...limits('"+1"', "+1", '"-0"', "-0")],
  ["a number as no text", ...limits('""', '"one"', '"null"')],
  ["a number as text with an exponent", ...limits('"1e0"', '"10E-1"', "1E+0", '"1.0"', "1.0")],
  ["a number with zeros before", ...limits("01", "00", "0")],
  ["the largest number", ...limits("9223372036854775807", '"9223372036854775807"', '"9223372036854775808"')],
  ["the smallest number", ...limits("-9223372036854775808", '"-9223372036854775808"', "-9223372036854775809")],
  ["a number of many digits", ...limits("1e18", "1e19", "1e400", "0.1e1", "1.0000000000000000001")],
  ["truth in place of a number", ...limits("true", "false", '"true"')],
  ["a list in place of a number", ...limits("[]", "[1]", "{}")],
  ["numbers that end too early", ...limits("1.", ".1", "-", "1e", "0x1")],
];

const bytes: readonly Row[] = [
  ["no bytes", ...keysOf('""', "null")],
  ["bytes without padding", ...keysOf('"YQ"', '"YWI"', '"YWJj"')],
  ["bytes with half the padding", ...keysOf('"YQ="', '"YWI=="', '"="', '"=="')],
  ["one letter alone", ...keysOf('"Y"', '"YWJjY"')],
  ["bits that are left over", ...keysOf('"YR=="', '"YR"')],
  ["spaces in bytes", ...keysOf('"Y Q=="', '" YQ=="', '"YQ== "')],
  ["signs of no alphabet", ...keysOf('"Y*=="', '"ä==="', '"YQ==YQ=="')],
  ["a number in place of bytes", ...keysOf("1", "[97]", "{}")],
  ["a key that is escaped", ...keysOf('"\\u0059\\u0051=="', '"Y\\/8="', '"\\x59"')],
];

const names: readonly Row[] = [
  ["an order in small letters", '{"key":"AA==","range_end":"AA==","sort_order":"descend"}'],
  ["an order with spaces", '{"key":"AA==","range_end":"AA==","sort_order":" DESCEND"}'],
  ["an order as a fraction", '{"key":"AA==","range_end":"AA==","sort_order":2.0}', '{"key":"AA==","sort_order":1.5}'],
  ["an order that is a list", '{"key":"AA==","sort_order":["DESCEND"]}', '{"key":"AA==","sort_order":true}'],
  [
    "a target by name and an order by number",
    '{"key":"AA==","range_end":"AA==","sort_order":2,"sort_target":"CREATE"}',
  ],
  [
    "truth by other names",
    `{"key":"${a}","count_only":"true"}`,
    `{"key":"${a}","count_only":1}`,
    `{"key":"${a}","count_only":null}`,
  ],
  ["a field in capitals", `{"Key":"${a}"}`, `{"KEY":"${a}"}`],
  ["a field by half of each spelling", `{"key":"${a}","rangeend":"Yw=="}`, `{"key":"${a}","Range_End":"Yw=="}`],
  ["a field without a name", `{"":1,"key":"${a}"}`],
  [
    "fields that nobody knows, one below the other",
    `{"x":[[[{"y":{"z":[null,true,1e5,"\\ud83d\\ude00"]}}]]],"key":"${a}"}`,
  ],
  ["a field that nobody knows, with nonsense in it", `{"x":tru,"key":"${a}"}`, `{"x":"\\q","key":"${a}"}`],
];

const syntax: readonly Row[] = [
  ["a comma too many", `{"key":"${a}",}`, `{,"key":"${a}"}`],
  ["a comma too few", `{"key":"${a}" "limit":1}`],
  ["a message that ends too early", `{"key":"${a}"`, `{"key":"${a}`, '{"key":', '{"key"'],
  ["a comment", `{"key":"${a}"/* a */}`, `// a\n{"key":"${a}"}`],
  ["a line break in a text", `{"key":"Y\nQ=="}`, `{"key":"${a}\u0000"}`],
  ["a second message behind the first", `{"key":"${a}"}{"key":"Yg=="}`, `{"key":"${a}"}]`],
];

const txns: readonly Row[] = [
  ["a list that is none", '{"success":{}}', '{"success":1}', '{"compare":"x"}'],
  ["a list that is null", '{"success":null,"compare":null,"failure":null}'],
  ["an operation in the other spelling", `{"success":[{"requestRange":{"key":"${a}"}}]}`],
  [
    "an operation that is null",
    '{"success":[{"request_range":null}]}',
    `{"success":[{"request_range":null,"request_put":{"key":"${a}"}}]}`,
  ],
  ["one operation in both spellings", `{"success":[{"request_range":{"key":"${a}"},"requestRange":{"key":"${a}"}}]}`],
  ["an operation that nobody knows", '{"success":[{"request_nothing":{}}]}'],
  ["a comparison with two values", `{"compare":[{"key":"${a}","version":1,"value":"MQ=="}]}`],
  ["a comparison of a null", `{"compare":[{"key":"${a}","target":"VERSION","version":null}]}`],
  [
    "a comparison as text",
    `{"compare":[{"key":"${a}","target":"VERSION","version":"1"}],"success":[{"request_range":{"key":"${a}","count_only":true}}]}`,
  ],
  [
    "a failure in the success of a txn",
    `{"success":[{"request_put":{"key":"${a}","value":"Mw=="}},{"request_put":{"key":"${a}"}}]}`,
  ],
  [
    "txns in each other",
    '{"success":[{"request_txn":{"success":[{"request_txn":{"failure":[],"success":[{"request_delete_range":{"key":"YQ=="}}]}}]}}]}',
  ],
];

const user = (...bodies: readonly string[]) => bodies.map((body) => json("auth/user/get", body));

export const gatewayValues: Group = {
  name: "gateway-values",
  cases: [
    ...casesOf("kv/range", [...numbers, ...bytes, ...names, ...syntax]),
    ...casesOf("kv/txn", txns),
    {
      name: "texts that are no bytes",
      steps: user(
        '{"name":"\\ud800"}',
        '{"name":"\\udc00\\ud800"}',
        '{"name":"a\\u0000b"}',
        '{"name":1}',
        '{"name":null}',
      ),
    },
    {
      name: "a body of another type",
      setup: before,
      steps: ["text/plain", "application/x-www-form-urlencoded", "application/json; charset=utf-8", "nonsense"].map(
        (type) => json("kv/range", `{"key":"${a}"}`, { headers: { "content-type": type } }),
      ),
    },
    {
      name: "a token where there are no accounts",
      setup: before,
      steps: ["nonsense", "Bearer nonsense", ""].map((authorization) =>
        json("kv/range", `{"key":"${a}"}`, { headers: { authorization } }),
      ),
    },
    {
      name: "a query behind the path",
      setup: before,
      steps: [json("kv/range?key=Yg==", `{"key":"${a}"}`), json("kv/range?x=%zz", `{"key":"${a}"}`)],
    },
    {
      name: "the beginning of a snapshot",
      steps: [json("maintenance/snapshot", "", { lines: 1 })],
    },
    {
      name: "a lease and its keys",
      steps: [
        json("lease/grant", '{"ID":"77","TTL":"500"}'),
        json("kv/put", `{"key":"${a}","lease":77}`),
        json("kv/put", '{"key":"Yg==","lease":"77"}'),
        json("lease/timetolive", '{"ID":77,"keys":true}'),
        json("kv/lease/timetolive", '{"ID":"77"}'),
        json("lease/timetolive", '{"ID":"78","keys":true}'),
        json("lease/leases", "{}"),
        json("lease/grant", '{"ID":77,"TTL":5}'),
        json("lease/revoke", '{"ID":77}'),
        json("lease/revoke", '{"ID":77}'),
        json("kv/range", '{"key":"AA==","range_end":"AA==","count_only":true}'),
      ],
    },
  ],
};

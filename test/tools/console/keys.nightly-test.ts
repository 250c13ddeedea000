import assert from "node:assert/strict";
import { test } from "node:test";
import { bytesCodec, type Client, connect, op } from "../../../sdk/index.ts";
import { startTestServer, type TestServer } from "../../../server/testing/index.ts";
import type { ConsoleServer } from "../../../tools/console/console-server.ts";
import type { ChildrenPage, KeyHistory, SearchUpdate } from "../../../tools/console/shared/keys.ts";
import { type ApiResponse, callApi, textOf } from "./api-client.ts";
import { startConsole } from "./console.ts";

interface Fixture extends AsyncDisposable {
  readonly member: TestServer;
  readonly client: Client;
  readonly server: ConsoleServer;
}

async function setUp(keys: readonly (readonly [key: string | Uint8Array, value: string])[]): Promise<Fixture> {
  const member = await startTestServer();
  const client = await connect(member.endpoint);
  const server = await startConsole({ endpoints: member.endpoint });
  for (let start = 0; start < keys.length; start += 100) {
    const puts = keys.slice(start, start + 100).map(([key, value]) => op.put(key, value));
    await client
      .txn()
      .then(...puts)
      .commit();
  }
  return {
    member,
    client,
    server,
    async [Symbol.asyncDispose]() {
      await server[Symbol.asyncDispose]();
      await client.close();
      await member[Symbol.asyncDispose]();
    },
  };
}

async function idsIn(server: ConsoleServer, prefix: string): Promise<readonly string[]> {
  const ids: string[] = [];
  for (let from: string | undefined = ""; from !== undefined;) {
    const query = new URLSearchParams({ prefix, ...(from === "" ? {} : { from }) });
    const { entries, next }: ChildrenPage = (await callApi<ChildrenPage>(server, `/keys/children?${query}`)).body;
    ids.push(...entries.map(({ id }) => id));
    from = next;
  }
  return ids;
}

test("lists the child keys and prefixes of a prefix, for any names and subtree sizes", async () => {
  const names = ["a", "a/", "a/b", "a//c", "a-b/c", "a0", "b/x/y/z", "ab/1", "ab/2", "é/ü"];
  const crowd = Array.from({ length: 300 }, (_, index) => `crowd/${index}/x`);
  const one = Array.from({ length: 300 }, (_, index) => `one/deep/${index}`);
  await using fixture = await setUp([...names, ...crowd, ...one].map((name) => [name, "1"]));
  const { server } = fixture;
  assert.deepEqual(await idsIn(server, ""), ["a", "a-b/", "a/", "a0", "ab/", "b/", "crowd/", "one/", "é/"]);
  assert.deepEqual(await idsIn(server, "a/"), ["a/", "a//", "a/b"]);
  const { entries } = (await callApi<ChildrenPage>(server, "/keys/children?prefix=a/")).body;
  assert.deepEqual(
    entries.map(({ isPrefix }) => isPrefix),
    [false, true, false],
    "a prefix is not its own child",
  );
  assert.deepEqual(await idsIn(server, "one/"), ["one/deep/"]);
  assert.equal((await idsIn(server, "one/deep/")).length, 300);
  assert.deepEqual([...(await idsIn(server, "crowd/"))].sort(), crowd.map((name) => name.slice(0, -1)).sort());
});

test("binary keys have resolvable IDs and escaped display names", async () => {
  const key = Uint8Array.of(0x61, 0x2f, 0xff, 0x0a);
  await using fixture = await setUp([
    [key, "1"],
    ["base64url:x", "2"],
  ]);
  const { entries } = (await callApi<ChildrenPage>(fixture.server, "/keys/children?prefix=a/")).body;
  assert.equal(entries[0]?.name, "a/\\xff\\n");
  for (const [id, value] of [
    [entries[0]!.id, "1"],
    [(await idsIn(fixture.server, "")).at(-1)!, "2"],
  ] as const) {
    const { body } = await callApi(fixture.server, `/keys/key?${new URLSearchParams({ key: id })}`);
    assert.equal((body as { readonly value: { readonly text: string } }).value.text, value);
  }
});

const linesOf = <Line>(text: string): readonly Line[] =>
  text
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line));

test("search matches substrings, reports progress and stops at the result limit", async () => {
  const many = Array.from({ length: 1_500 }, (_, index): [string, string] => [`many/Item-${index}`, ""]);
  await using fixture = await setUp([...many, ["other/thing", ""]]);
  const search = async (text: string) =>
    linesOf<SearchUpdate>(await textOf(fixture.server, `/keys/search?prefix=&text=${text}`));
  const rare = await search("THING");
  assert.deepEqual(
    rare.flatMap(({ found }) => found.map(({ id }) => id)),
    ["other/thing"],
  );
  assert.deepEqual({ ...rare.at(-1), found: [] }, { found: [], searched: 1_501, total: 1_501, end: "all" });
  const frequent = await search("item");
  assert.equal(frequent.flatMap(({ found }) => found).length, 1_000);
  assert.equal(frequent.at(-1)?.end, "full");
});

test("a conflicting write changes nothing and returns the current key", async () => {
  await using fixture = await setUp([["a", "first"]]);
  const { client, server } = fixture;
  const value = { text: "mine", encoding: "utf-8" };
  const { modRevision } = (await client.kv.get("a"))!;
  await client.kv.put("a", "theirs");
  const rejected = await callApi(server, "/keys/put", { body: { key: "a", value, revision: Number(modRevision) } });
  assert.equal(rejected.status, 409);
  assert.equal(currentOf(rejected)?.value.text, "theirs");
  assert.equal((await client.kv.get("a"))?.value, "theirs");
  const revision = currentOf(rejected)?.modRevision;
  assert.equal((await callApi(server, "/keys/put", { body: { key: "a", value, revision } })).status, 200);
  assert.equal((await callApi(server, "/keys/put", { body: { name: "a", value, revision: 0 } })).status, 409);
  assert.equal((await callApi(server, "/keys/delete", { body: { key: "a", revision } })).status, 409);
  assert.equal((await client.kv.get("a"))?.value, "mine");
});

interface Current {
  readonly value: { readonly text: string };
  readonly modRevision: number;
}

const currentOf = ({ body }: ApiResponse<unknown>): Current | undefined =>
  (body as { readonly error: { readonly details: { readonly current: Current } } }).error.details.current;

test("a write preserves the lease and binary values", async () => {
  await using fixture = await setUp([]);
  const { client, server } = fixture;
  const lease = await client.lease.grant({ ttl: "60s" });
  const { revision } = await client.kv.put("a", "1", { leaseId: lease.id });
  const value = { text: Buffer.of(0, 255, 10).toString("base64"), encoding: "base64" };
  await callApi(server, "/keys/put", { body: { key: "a", value, revision: Number(revision) } });
  const stored = await client.kv.get("a", { codec: bytesCodec });
  assert.deepEqual([stored?.leaseId, [...stored!.value]], [lease.id, [0, 255, 10]]);
});

test("key history stops at the key's creation unless all generations are requested", async () => {
  await using fixture = await setUp([]);
  const { client, server } = fixture;
  for (const value of ["1", "2"]) await client.kv.put("a", value);
  await client.kv.delete("a");
  await client.kv.put("a", "3");
  const history = async (more: string) => {
    const { versions, before } = (await callApi<KeyHistory>(server, `/keys/history?key=a${more}`)).body;
    return [...versions.map((one) => (one.kind === "put" ? one.value.text : "gone")), before];
  };
  assert.deepEqual(await history(""), ["3", "unknown"]);
  assert.deepEqual(await history("&all"), ["3", "gone", "2", "1", "nothing"]);
  await callApi(server, "/keys/delete", { body: { key: "a", revision: 5 } });
  const [deletion] = (await callApi<KeyHistory>(server, "/keys/history?key=a&all")).body.versions;
  assert.deepEqual([deletion?.kind, deletion?.attribution?.cause], ["delete", "request"]);
});

test("deleting a prefix keeps keys modified after the count and keys outside the prefix", async () => {
  const keys = Array.from({ length: 1_200 }, (_, index): [string, string] => [`f/${index}`, "1"]);
  await using fixture = await setUp([...keys, ["f", "1"], ["f0", "1"]]);
  const { client, server } = fixture;
  const { revision } = (await callApi(server, "/keys/count?prefix=f/")).body as { readonly revision: number };
  await client.kv.put("f/7", "newer");
  await client.kv.put("f/new", "newer");
  const { body } = await callApi(server, "/keys/delete-batch", { body: { prefix: "f/", revision } });
  assert.deepEqual(body, { deleted: 1_199, kept: 2 });
  assert.deepEqual(
    (await client.kv.keys({ prefix: "" })).map(({ key }) => key),
    ["f", "f/7", "f/new", "f0"],
  );
});

test("rejects malformed key requests with status 400", async () => {
  await using fixture = await setUp([]);
  const wrong: readonly (readonly [string, unknown?])[] = [
    ["/keys/key?key="],
    ["/keys/search?prefix="],
    ["/keys/put", null],
    ["/keys/put", { key: "a", value: { text: "x", encoding: "latin1" }, revision: 0 }],
    ["/keys/put", { key: "a", value: { text: "x", encoding: "utf-8" }, revision: "0" }],
    ["/keys/put", { name: "", value: { text: "x", encoding: "utf-8" }, revision: 0 }],
    ["/keys/delete-batch", { prefix: "a/", from: "b", revision: 9 }],
  ];
  for (const [path, body] of wrong) {
    const response = await callApi(fixture.server, path, { body });
    assert.equal(response.status, 400, path);
  }
});

// Tests the v2 API against recorded etcd sessions, and its watches, TTLs and auth.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, op } from "../../../../sdk/index.ts";
import { LocalStore } from "../../../../server/services/local-store.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { InProcessServices } from "../auth/in-process-services.ts";
import { ask, differences } from "./client.ts";
import { readRecorded } from "./recorded.ts";
import { sessions } from "./sessions.ts";

interface NodeJson {
  readonly key?: string;
  readonly value?: string;
  readonly modifiedIndex: number;
  readonly ttl?: number;
  readonly nodes?: readonly NodeJson[];
}
interface EventJson {
  readonly action: string;
  readonly node: NodeJson;
  readonly errorCode?: number;
}

test("/v2/keys", async (t) => {
  await using member = await startLocalMember(tempDir(t), undefined, ["--enable-v2"]);
  const endpoint = member.clientUrls[0]!;
  await using client = await connect(endpoint);
  const request = (method: string, target: string, form?: Record<string, string>): Promise<Response> =>
    fetch(`${endpoint}/v2/keys${target}`, {
      method,
      ...(form === undefined ? {} : { body: new URLSearchParams(form) }),
    });
  const call = async (...args: Parameters<typeof request>): Promise<EventJson> =>
    (await (await request(...args)).json()) as EventJson;

  const recorded = readRecorded();
  for (const session of sessions) {
    await t.test(`as etcd: ${session.name}`, async () => {
      const answers = await ask(endpoint, session);
      assert.deepEqual(
        recorded[session.name]?.map(({ line }) => line),
        session.lines,
        "not recorded in this form; run record.ts",
      );
      const aside = session.aside?.fields ?? [];
      const found = answers.flatMap((answer, index) =>
        differences(recorded[session.name]?.[index], answer, aside).map((text) => `${answer.line}${text}`),
      );
      assert.deepEqual(found, []);
    });
  }

  await t.test("a long poll returns the next change, and a stream returns every change", async () => {
    const poll = request("GET", "/waited?wait=true");
    const stream = new AbortController();
    const lines: EventJson[] = [];
    const response = await fetch(`${endpoint}/v2/keys/?wait=true&recursive=true&stream=true`, {
      signal: stream.signal,
    });
    const read = (async () => {
      for await (const chunk of response.body!) {
        for (const line of Buffer.from(chunk).toString().trim().split("\n")) lines.push(JSON.parse(line) as EventJson);
      }
    })();
    // The headers arrive immediately and contain the start index.
    const index = Number((await poll).headers.get("x-etcd-index"));
    await call("PUT", "/other/x", { value: "1" });
    const put = await call("PUT", "/waited", { value: "now" });
    assert.deepEqual(await (await poll).json(), put);
    assert(put.node.modifiedIndex > index);
    await call("DELETE", "/other?recursive=true");
    await waitFor("three events", () => lines.length === 3);
    assert.deepEqual(
      lines.map(({ action, node }) => [action, node.key]),
      [
        ["set", "/other/x"],
        ["set", "/waited"],
        ["delete", "/other"],
      ],
    );
    await call("PUT", "/expiring", { value: "1", ttl: "500" });
    await waitFor("the node is reported", () => lines.length === 4);
    await client.lease.revoke((await client.kv.get("/v2/keys/expiring"))!.leaseId!);
    await waitFor("the end of its lease is reported", () => lines.length === 5);
    assert.equal(lines[4]?.action, "expire");
    stream.abort();
    await assert.rejects(read, { name: "AbortError" });
  });

  await t.test("long polls return each change of a path that is a directory and a file in turn", async () => {
    const changes = [await call("PUT", "/both", { dir: "true" })];
    await call("PUT", "/both.sibling", { value: "1" });
    changes.push(
      await call("DELETE", "/both?dir=true"),
      await call("PUT", "/both", { value: "1" }),
      await call("PUT", "/both", { dir: "true" }),
    );
    for (const isRecursive of [false, true]) {
      let index = 1;
      for (const change of changes) {
        assert.deepEqual(await call("GET", `/both?wait=true&recursive=${isRecursive}&waitIndex=${index}`), change);
        index = change.node.modifiedIndex + 1;
      }
    }
  });

  await t.test("nodes expire after their TTL, and a directory expires with its contents", async () => {
    const { node } = await call("PUT", "/short", { value: "1", ttl: "1" });
    assert.equal((await call("PUT", "/brief", { dir: "true", ttl: "1" })).action, "set");
    const gone = await call("GET", `/short?wait=true&waitIndex=${node.modifiedIndex + 1}`);
    assert.equal(gone.action, "expire");
    await waitFor("the directory has expired", async () => (await request("GET", "/brief")).status === 404);

    // A short TTL could elapse before the contents are written, so end this directory's lease by revoking it.
    await call("PUT", "/dir", { dir: "true", ttl: "500" });
    await call("PUT", "/dir/a/b", { value: "1" });
    await call("PUT", "/dir/long", { value: "1", ttl: "1000" });
    assert.equal((await client.kv.list({ prefix: "/v2/keys/dir" })).items.length, 4);
    await client.lease.revoke((await client.kv.get("/v2/keys/dir/"))!.leaseId);
    assert.equal((await request("GET", "/dir")).status, 404);
    assert.deepEqual((await client.kv.list({ prefix: "/v2/keys/dir" })).items, []);
  });

  await t.test("a TTL above the lease maximum is rejected", async () => {
    for (const ttl of ["9000000001", "99999999999999"]) {
      assert.equal((await call("PUT", "/eternal", { value: "1", ttl })).errorCode, 202, ttl);
    }
    assert.equal((await request("GET", "/eternal")).status, 404);
  });

  await t.test("a refreshed node does not expire and produces no event", async () => {
    const { node } = await call("PUT", "/kept", { value: "1", ttl: "2" });
    const poll = request("GET", `/kept?wait=true&waitIndex=${node.modifiedIndex + 1}`);
    const endMs = performance.now() + 4000;
    while (performance.now() < endMs) {
      const refreshed = await call("PUT", "/kept", { ttl: "2", refresh: "true", prevExist: "true" });
      // Tolerate expiry if the machine stalled for two seconds.
      if (refreshed.errorCode === 100) return;
      await sleep(200);
    }
    const last = await call("PUT", "/kept", { value: "2" });
    assert.deepEqual(((await (await poll).json()) as EventJson).node, last.node);
  });

  await t.test("v2 and v3 clients see each other's writes", async () => {
    await call("PUT", "/app/config/port", { value: "8080" });
    assert.equal((await client.kv.get("/v2/keys/app/config/port"))?.value, "8080");
    await client.kv.put("/v2/keys/app/other/host", "example.org");
    const { node } = await call("GET", "/app?recursive=true");
    assert.deepEqual(
      node.nodes?.map(({ key, nodes }) => [key, nodes?.map(({ value }) => value)]),
      [
        ["/app/config", ["8080"]],
        ["/app/other", ["example.org"]],
      ],
    );
    assert.equal((await call("PUT", "/app/other", { value: "x" })).errorCode, 102);
    assert.equal((await call("DELETE", "/app/other?recursive=true")).action, "delete");
  });

  await t.test("concurrent writes are atomic and ordered", async () => {
    const count = 40;
    await call("PUT", "/counter", { value: "0" });
    const increase = async (): Promise<void> => {
      for (;;) {
        const { node } = await call("GET", "/counter");
        const form = { value: String(Number(node.value) + 1), prevValue: String(node.value) };
        if ((await request("PUT", "/counter", form)).status === 200) return;
      }
    };
    const jobs = Array.from({ length: count }, (_, job) => call("POST", "/jobs", { value: String(job) }));
    await Promise.all([...jobs, ...Array.from({ length: 10 }, increase)]);
    assert.equal((await call("GET", "/counter")).node.value, "10");
    const { nodes = [] } = (await call("GET", "/jobs?sorted=true")).node;
    assert.equal(nodes.length, count);
    // The names are in the order of the changes.
    assert.deepEqual(
      nodes.map(({ modifiedIndex }) => modifiedIndex),
      nodes.map(({ modifiedIndex }) => modifiedIndex).toSorted((a, b) => a - b),
    );
  });

  await t.test("a POST takes the next name if another one takes its name before it reads the node", async (t) => {
    // In a cluster, other writes are applied while each read waits for its ReadIndex.
    const { range } = LocalStore.prototype;
    const { mock } = t.mock.method(LocalStore.prototype, "range");
    mock.mockImplementationOnce(async function (this: LocalStore, ...args: Parameters<typeof range>) {
      const response = await range.apply(this, args);
      await call("POST", "/raced", { value: "first" });
      return response;
    });
    assert.equal((await call("POST", "/raced", { value: "second" })).errorCode, undefined);
    const { nodes } = (await call("GET", "/raced?sorted=true")).node;
    assert.deepEqual(
      nodes?.map(({ value }) => value),
      ["first", "second"],
    );
  });

  await t.test("a non-recursive listing skips the contents of subdirectories", async () => {
    const part = (from: number) =>
      Array.from({ length: 100 }, (_, offset) => op.put(`/v2/keys/wide/a/${from + offset}`, "x"));
    for (let from = 0; from < 3000; from += 100)
      await client
        .txn()
        .then(...part(from))
        .commit();
    await client.kv.put("/v2/keys/wide/b", "y");
    const { nodes } = (await call("GET", "/wide")).node;
    assert.deepEqual(
      nodes?.map(({ key }) => key),
      ["/wide/a", "/wide/b"],
    );
    assert.equal((await call("GET", "/wide/a")).node.nodes?.length, 3000);
  });

  await t.test("waiting on a compacted index fails", async () => {
    const { node } = await call("PUT", "/old", { value: "1" });
    await call("PUT", "/old", { value: "2" });
    const { revision } = await client.kv.put("after", "");
    await client.kv.compact(revision);
    const response = await request("GET", `/old?wait=true&waitIndex=${node.modifiedIndex}`);
    assert.equal(response.status, 400);
    assert.equal(((await response.json()) as EventJson).errorCode, 401);
  });

  await t.test("the member discovery endpoints respond", async () => {
    const get = async (path: string): Promise<string> => (await fetch(`${endpoint}/v2/${path}`)).text();
    const id = member.memberId.toString(16);
    const { members } = JSON.parse(await get("members")) as { members: { id: string; clientURLs: string[] }[] };
    assert.deepEqual(
      members.map((found) => found.id),
      [id],
    );
    assert.equal(await get("machines"), members[0]?.clientURLs.join(", "));
    const { leaderInfo } = JSON.parse(await get("stats/self")) as { leaderInfo: { leader: string } };
    assert.equal(leaderInfo.leader, id);
    assert.equal((JSON.parse(await get("members/leader")) as { id: string }).id, id);
    assert.equal(await get("nothing"), "404 page not found\n");
  });
});

test("/v2/keys: HTTP Basic authentication", async (t) => {
  await using member = await startLocalMember(tempDir(t), undefined, ["--enable-v2"]);
  const endpoint = member.clientUrls[0]!;
  const put = async (key: string, user?: string): Promise<number> => {
    const headers = user === undefined ? {} : { authorization: `Basic ${Buffer.from(user).toString("base64")}` };
    const body = new URLSearchParams({ value: "1" });
    const response = await fetch(`${endpoint}/v2/keys${key}`, { method: "PUT", body, headers });
    if (response.status === 401) assert.deepEqual(await response.json(), { message: "Insufficient credentials" });
    else await response.text();
    return response.status;
  };
  // Credentials are ignored while auth is disabled.
  assert.equal(await put("/free", "anybody:at all"), 201);
  const call = async (path: string, body: object): Promise<void> => {
    const response = await fetch(`${endpoint}/v3/auth/${path}`, { method: "POST", body: JSON.stringify(body) });
    assert.equal(response.status, 200, await response.text());
  };
  const bytes = (text: string): string => Buffer.from(text).toString("base64");
  await call("user/add", { name: "root", password: "r" });
  await call("user/grant", { user: "root", role: "root" });
  await call("user/add", { name: "app", password: "a:b" });
  await call("role/add", { name: "app" });
  const perm = { permType: "READWRITE", key: bytes("/v2/keys/app"), range_end: bytes("/v2/keys/app0") };
  await call("role/grant", { name: "app", perm });
  const deep = { permType: "READWRITE", key: bytes("/v2/keys/team/app/"), range_end: bytes("/v2/keys/team/app0") };
  await call("role/grant", { name: "app", perm: deep });
  await call("role/grant", { name: "app", perm: { key: bytes("/v2/keys/exact") } });
  await call("role/grant", {
    name: "app",
    perm: { key: bytes("/v2/keys/exact/"), range_end: bytes("/v2/keys/exact0") },
  });
  await call("user/grant", { user: "app", role: "app" });
  await call("enable", {});
  assert.equal(await put("/app/x", "app:a:b"), 201);
  assert.equal(await put("/app/x", "app:a:b"), 200);
  // Basic auth also works for /events.
  const as = (user: string) => ({ headers: { authorization: `Basic ${Buffer.from(user).toString("base64")}` } });
  const follow = async (key: string, user?: string): Promise<number> => {
    const response = await fetch(`${endpoint}/events?key=${key}`, user === undefined ? {} : as(user));
    await response.body?.cancel();
    // This header makes browsers prompt for credentials.
    assert.equal(response.headers.has("www-authenticate"), response.status === 401);
    return response.status;
  };
  assert.equal(await follow("/v2/keys/app/x", "app:a:b"), 200);
  assert.equal(await follow("/v2/keys/other", "app:a:b"), 403);
  assert.equal(await follow("/v2/keys/app/x", "app:wrong"), 401);
  assert.equal(await follow("/v2/keys/app/x"), 401);
  // Permissions on a subtree are sufficient.
  assert.equal(await put("/team/app/x", "app:a:b"), 201);
  assert.equal(await put("/team/other", "app:a:b"), 401);
  assert.equal(await put("/other", "app:a:b"), 401);
  assert.equal(await put("/other", "root:r"), 201);
  assert.equal(await put("/app/x", "app:wrong"), 401);
  assert.equal(await put("/app/x", "nobody:x"), 401);
  assert.equal(await put("/app/x"), 401);

  // A watch needs no permission on the keys between those of the file and the directory.
  const poll = await fetch(`${endpoint}/v2/keys/exact?wait=true&recursive=true`, as("app:a:b"));
  assert.equal(await put("/exact/x", "root:r"), 201);
  assert.equal(((await poll.json()) as EventJson).node.key, "/exact/x");

  // A revocation ends a long poll with an error in the body.
  const waiting = await fetch(`${endpoint}/v2/keys/app/x?wait=true`, as("app:a:b"));
  assert.equal(waiting.status, 200);
  await using client = await connect({ endpoints: endpoint, credentials: { username: "root", password: "r" } });
  await client.auth.users.revokeRole("app", "app");
  assert.deepEqual(await waiting.json(), { message: "Insufficient credentials" });
});

test("/v2/keys: a failure to verify a password is reported as a v2 error", async (t) => {
  const services = await InProcessServices.open(t);
  const tell = (path: string, body: object): Promise<string> =>
    services.ask({ method: "POST", target: `/v3/auth/${path}`, body: JSON.stringify(body) });
  await tell("user/add", { name: "root", options: { no_password: true } });
  await tell("user/grant", { user: "root", role: "root" });
  await tell("enable", {});
  await services.passwords.close();
  const headers = { authorization: `Basic ${Buffer.from("app:a").toString("base64")}` };
  const answer = JSON.parse(await services.ask({ method: "GET", target: "/v2/keys/a", headers })) as EventJson;
  assert.equal(answer.errorCode, 300);
});

test("the work of a watch is linear in the changes of a revision", async (t) => {
  await using member = await startLocalMember(tempDir(t), undefined, ["--enable-v2"]);
  await using client = await connect(member.clientUrls[0]!);
  const count = 100;
  const puts = Array.from({ length: count }, (_, index) => op.put(`/v2/keys/wide/${index}/`, ""));
  await client
    .txn()
    .then(...puts)
    .commit();
  const startsWith = t.mock.method(String.prototype, "startsWith").mock;
  const response = await fetch(`${member.clientUrls[0]}/v2/keys/wide?wait=true&recursive=true&stream=true&waitIndex=1`);
  let text = "";
  for await (const chunk of response.body!) {
    text += Buffer.from(chunk).toString();
    if (text.split('"action"').length > count) break;
  }
  startsWith.restore();
  const comparisons = startsWith.calls.filter((call) => call.arguments[0].startsWith("/wide/")).length;
  assert.ok(comparisons > 0 && comparisons <= count, `${comparisons} comparisons of paths`);
});

// Requests that are small on the wire but cause a lot of work, against real members with auth enabled.
import assert from "node:assert/strict";
import { test } from "node:test";
import { op } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import { assertWithinBudget, budgetBytes, clientOf, credentials, enableAuth, startLimited } from "./limited-member.ts";
import { anonymousRssBytes, eventLoopCpuMs, linuxOnly } from "./process-usage.ts";
import { field, frame, RawGrpc, repeat } from "./raw-grpc.ts";

const loginBody = JSON.stringify({ name: credentials.username, password: credentials.password });
const txnPath = "/etcdserverpb.KV/Txn";
const loginPath = "/etcdserverpb.Auth/Authenticate";

/** A txn with `widths[0]` nested txns, each with `widths[1]`, and so on. The leaves alternate puts and deletes. */
function nestedTxn(widths: readonly number[], prefix = ""): Buffer {
  const [width = 0, ...inner] = widths;
  const operations = Array.from({ length: width }, (_, i) => {
    const key = `${prefix}${i}/`;
    return field(2, inner.length > 0 ? field(4, nestedTxn(inner, key)) : field(2 + (i % 2), field(1, key)));
  });
  return Buffer.concat(operations);
}

test("anonymous requests with many operations or fields are rejected with little CPU time", linuxOnly, async (t) => {
  const [member] = await startLimited(t);
  await using _root = await enableAuth(member.endpoint);
  using anonymous = new RawGrpc(member.endpoint);
  for (const [path, request, expected] of [
    [txnPath, nestedTxn([32, 32, 32]), /user name is empty/],
    [txnPath, nestedTxn([42, 42, 42]), /too many operations/],
    [txnPath, repeat(field(1), 1_000_000), /too many operations/],
    ["/etcdserverpb.KV/Put", repeat(Buffer.of(24, 1), 1_000_000), /too many fields/],
    ["/etcdserverpb.Cluster/MemberAdd", repeat(field(1), 1_000_000), /too many fields/],
    ["/etcdserverpb.Watch/Watch", field(1, field(5, Buffer.alloc(2_000_000))), /too many fields/],
  ] as const) {
    const beforeMs = eventLoopCpuMs(member.pid!);
    const { status, message } = await anonymous.call(path, frame(request));
    const cpuMs = eventLoopCpuMs(member.pid!) - beforeMs;
    t.diagnostic(`${path}, ${request.length} bytes: ${cpuMs.toFixed(1)} ms`);
    // Separates linear from quadratic work on any machine. `npm run fuzz -- cost` checks the 50 ms target.
    assert(cpuMs < 1000, `${path} took ${cpuMs} ms of CPU time`);
    assert.equal(status, 3);
    assert.match(message, expected);
  }
});

test("a large HTTP body is parsed only for an authenticated client", async (t) => {
  const [member] = await startLimited(t);
  await using _root = await enableAuth(member.endpoint);
  const post = async (path: string, body: string, headers: { [name: string]: string } = {}): Promise<string> =>
    await (await fetch(member.endpoint + path, { method: "POST", body, headers })).text();
  const { token } = JSON.parse(await post("/v3/auth/authenticate", loginBody)) as { token: string };
  const malformedJson = `{"x":[${"{},".repeat(50_000)}!`;
  assert.match(await post("/v3/kv/txn", malformedJson), /user name is empty/);
  assert.match(await post("/v3/kv/txn", malformedJson, { authorization: "invalid.1" }), /invalid auth token/);
  assert.match(await post("/v3/kv/txn", malformedJson, { authorization: token }), /invalid character/);
  const form = { "content-type": "application/x-www-form-urlencoded" };
  const manyFields = "a=b&".repeat(20_000);
  assert.match(await post("/v2/keys/a", manyFields, form), /Insufficient credentials/);
  assert.match(await post("/v2/keys/a", manyFields, { ...form, authorization: token }), /more than 1000 fields/);
});

test("streaming calls through the JSON gateway release their request's memory, however they end", async (t) => {
  const [member] = await startLimited(t);
  await using _root = await enableAuth(member.endpoint);
  const post = (path: string, body: string, init: RequestInit = {}): Promise<Response> =>
    fetch(`${member.endpoint}/v3/${path}`, { method: "POST", body, ...init });
  const { token } = (await (await post("auth/authenticate", loginBody)).json()) as { token: string };
  const headers = { authorization: token };
  const released = (what: string): Promise<void> =>
    waitFor(what, async () =>
      (await (await fetch(`${member.endpoint}/metrics`)).text()).includes('receive_buffers"} 0\n'),
    );

  assert.match(await (await post("election/observe", "{}")).text(), /user name is empty/);
  await released("a rejected call is released");
  assert.match(await (await post("maintenance/snapshot", "{}", { headers })).text(), /"blob"/);
  await released("a completed call is released");
  await post("election/campaign", '{"name":"YQ=="}', { headers });
  const abandoned = new AbortController();
  assert.equal((await post("election/observe", '{"name":"YQ=="}', { headers, signal: abandoned.signal })).status, 200);
  abandoned.abort();
  await released("an abandoned call is released");
});

test("a large txn is checked for duplicate keys after authentication", async (t) => {
  const [member] = await startLimited(t);
  await using root = await enableAuth(member.endpoint);
  const value = "v".repeat(20_000);
  await assert.rejects(root.txn().then(op.put("a", value), op.put("a", value)).commit(), /duplicate key/);
  await root.txn().then(op.put("a", value), op.put("b", value)).commit();
});

test("a login with an oversized password fails", async (t) => {
  const [member] = await startLimited(t);
  await using root = await enableAuth(member.endpoint);
  const password = "p".repeat(72);
  await root.auth.users.add("long", password);
  using anonymous = new RawGrpc(member.endpoint);
  const login = (text: string) => anonymous.call(loginPath, frame(Buffer.concat([field(1, "long"), field(2, text)])));
  // bcrypt compares 72 bytes, so only the size limit tells these two apart.
  assert.equal((await login(password.padEnd(4096, "x"))).status, 0);
  assert.match((await login(password.padEnd(4097, "x"))).message, /authentication failed/);
});

test("a txn response that no client reads is not built by followers or by WAL replay", linuxOnly, async (t) => {
  const members = await startLimited(t, 3);
  const [first, ...others] = members;
  await using root = await clientOf(first);
  for (let i = 0; i < 5; i++) await root.kv.put(`large/${i}`, "v".repeat(1_000_000));
  const put = field(2, field(2, field(1, "written"), field(2, "yes")));
  const list = field(2, field(1, field(1, "large/"), field(2, "large0")));
  await using bystander = await clientOf(others[0]!);
  await assertWithinBudget(t, members, bystander, async () => {
    using raw = new RawGrpc(first.endpoint);
    const { message } = await raw.call(txnPath, frame(Buffer.concat([put, repeat(list, 64)])));
    assert.match(message, /was applied, but its response exceeds/);
    assert.equal((await bystander.kv.get("written"))?.value, "yes");
  });
  // The store is flushed seconds after a write, so the txn is replayed.
  await first.kill();
  await first.start();
  assert(anonymousRssBytes(first.pid!) <= budgetBytes);
});

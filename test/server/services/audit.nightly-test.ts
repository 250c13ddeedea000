// The audit log and slow-request lines of a real member.

import assert from "node:assert/strict";
import { readFileSync, statSync } from "node:fs";
import { connect as connectHttp2, constants } from "node:http2";
import { join } from "node:path";
import { test } from "node:test";
import { Metadata } from "nice-grpc";
import type { LogFields } from "../../../lib/log/logger.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { methodShapes } from "../../../proto/gen/descriptors.ts";
import { Registry } from "../../../recipes/index.ts";
import { compare, connect, op } from "../../../sdk/index.ts";
import { ReplicaError, type ReplicaErrorCode } from "../../../server/core/replica/errors.ts";
import { formatJoinToken, generateJoinToken } from "../../../server/pki/join-token.ts";
import { auditCalls } from "../../../server/services/audit/audit-calls.ts";
import { type AuditEvent, AuditLog } from "../../../server/services/audit/audit-log.ts";
import { requestFieldsOf } from "../../../server/services/audit/request-fields.ts";
import { wireStatusOf } from "../../../server/services/grpc/errors.ts";
import type { GrpcMethod } from "../../../server/transport/grpc/grpc-method.ts";
import { noReceiveMemory } from "../../../server/transport/grpc/request-errors.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { openWire } from "../../support/wire.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { callApi } from "../../tools/console/api-client.ts";
import { startConsole } from "../../tools/console/console.ts";
import { createMemoryLogger } from "../transport/support/test-mux.ts";

const eventsIn = (path: string): AuditEvent[] =>
  readFileSync(path, "utf8")
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line));
const summaryOf = ({ action, outcome, user = "-" }: AuditEvent): string => `${action} ${outcome} ${user}`;
const metricOf = async (url: string, name: string): Promise<number> => {
  const lines = (await (await fetch(`${url}/metrics`)).text()).split("\n");
  return Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length));
};

test("auth, membership and maintenance are audited, without secrets, and a flood of failed logins is bounded", async (t) => {
  const path = join(tempDir(t), "audit.log");
  const logger = createMemoryLogger();
  const flags = [`--audit-log=${path}`, "--bcrypt-cost=4", "--enable-v2", "--warning-unary-request-duration=1us"];
  await using member = await startLocalMember(tempDir(t), undefined, flags, logger);
  const url = member.clientUrls[0]!;
  const run = async (line: string) =>
    (await runInProcess([`--endpoints=${url}`, ...line.split(" ")])).stdout.toString();
  // A background read of the member list would add a denial at a random point.
  // Liveness probes would displace the slow-request lines that are checked for secrets below.
  const liveness = { probeAfter: "1m", deadAfter: "2m" } as const;
  const options = { endpoints: url, followMembership: false, liveness };
  await using plain = await connect(options);
  await plain.auth.users.add("root", "SECRET1");
  await plain.auth.users.grantRole("root", "root");
  await plain.auth.users.add("bob", "SECRET2");
  await plain.auth.enable();
  assert.deepEqual(eventsIn(path).find(({ action }) => action === "feature-version.raise")?.details["version"], 4);
  const earlier = eventsIn(path).length;

  await using root = await connect({ ...options, credentials: { username: "root", password: "SECRET1" } });
  await using bob = await connect({ ...options, credentials: { username: "bob", password: "SECRET2" } });
  await root.kv.put("k", "SECRET3");
  await root.kv.get("k");
  await assert.rejects(bob.kv.put("k", "SECRET4"));
  await assert.rejects(bob.watch("k", { startRevision: 1n, resync: "error" })[Symbol.asyncIterator]().next());
  await assert.rejects(bob.auth.users.grantRole("bob", "root"));
  await root.auth.users.grantRole("bob", "root");
  await bob.auth.users.changePassword("bob", "SECRET5");
  await assert.rejects(root.cluster.remove(0x2an));
  await root.kv.compact(2n);
  await root.maintenance.status();
  assert.equal(
    (await fetch(`${url}/v2/keys/a`, { headers: { authorization: `Basic ${btoa("eve:SECRET6")}` } })).status,
    401,
  );
  const { token } = JSON.parse(await run("token create --user=root:SECRET1"));
  const events = eventsIn(path).slice(earlier);
  assert.deepEqual(events.map(summaryOf), [
    "Auth/Authenticate success root",
    "Auth/Authenticate success bob",
    "KV/Put denied bob",
    "Watch/Watch denied bob",
    "Auth/UserGrantRole denied bob",
    "Auth/UserGrantRole success root",
    "Auth/UserChangePassword success bob",
    "Cluster/MemberRemove failure root",
    "KV/Compact success root",
    "Auth/Authenticate denied -",
    "Auth/Authenticate success root",
    "JoinTokens/TokenCreate success root",
  ]);
  for (const { address } of events) assert.match(address ?? "", /^127\.0\.0\.1:\d+$/);
  assert.deepEqual(
    [2, 5, 7, 9].map((i) => events[i]?.details),
    [{ key: "k" }, { user: "bob", role: "root" }, { ID: "2a" }, { name: "eve" }],
  );

  for (let i = 0; i < 30; i++)
    await (
      await fetch(`${url}/v3/auth/authenticate`, { method: "POST", body: `{"name":"${"x".repeat(2000)}"}` })
    ).text();
  assert.equal(await metricOf(url, 'quorate_audit_events_dropped_total{reason="rate_limit"}'), 11);
  assert.equal(await metricOf(url, "quorate_audit_events_total"), eventsIn(path).length);
  await member.close();
  assert.equal(
    (eventsIn(path).findLast(({ outcome }) => outcome === "denied") as LogFields | undefined)?.["suppressed"],
    11,
  );
  const everything =
    readFileSync(path, "utf8") + JSON.stringify(logger.lines, (_, v) => (typeof v === "bigint" ? `${v}` : v));
  assert.doesNotMatch(everything, /SECRET|\$2[aby]\$|x{300}/);
  assert(!everything.includes(token.split(".")[2]));
  if (process.platform !== "win32") assert.equal(statSync(path).mode & 0o777, 0o600);
});

test("a slow request is logged with its user, address, key and size, but without secrets", async (t) => {
  const logger = createMemoryLogger();
  const flags = ["--bcrypt-cost=4", "--warning-unary-request-duration=1us"];
  await using member = await startLocalMember(tempDir(t), undefined, flags, logger);
  const url = member.clientUrls[0]!;
  // Not the SDK: only 20 slow requests are logged per minute, and its health checks use those up on a busy machine.
  const callAuth = async (path: string, body: object) =>
    (await fetch(`${url}/v3/auth/${path}`, { method: "POST", body: JSON.stringify(body) })).json();
  const login = { name: "root", password: "SECRET1" };
  await callAuth("user/add", login);
  await callAuth("user/grant", { user: "root", role: "root" });
  await callAuth("enable", {});
  const { token } = (await callAuth("authenticate", login)) as { token: string };
  const wire = openWire(url);
  t.after(() => wire.close());
  await wire.kv.put({ key: Buffer.from("k"), value: Buffer.from("SECRET2") }, { metadata: Metadata({ token }) });
  await assert.rejects(wire.kv.range({ key: Buffer.from("k") }));

  const { fields: slow } = await logger.until(({ fields }) => fields["response type"] === "/etcdserverpb.KV/Put");
  const { fields: denial } = await logger.until(({ fields }) => fields["action"] === "KV/Range");
  assert.match(String(slow["remote"]), /^127\.0\.0\.1:\d+$/);
  assert.deepEqual(
    [slow["user"], slow["remote"], slow["key"], slow["request size"]],
    ["root", denial["address"], "k", 12],
  );
  assert.doesNotMatch(JSON.stringify(slow), /SECRET/);
});

test("range deletes are audited by default with their author, however they arrive, but a registration is not", async (t) => {
  const path = join(tempDir(t), "audit.log");
  await using member = await startLocalMember(tempDir(t), undefined, [
    `--audit-log=${path}`,
    "--bcrypt-cost=4",
    "--enable-v2",
  ]);
  const url = member.clientUrls[0]!;
  await using plain = await connect({ endpoints: url });
  await plain.auth.users.add("root", "secret");
  await plain.auth.users.grantRole("root", "root");
  await plain.auth.enable();
  await using root = await connect({ endpoints: url, credentials: { username: "root", password: "secret" } });
  const v2 = async (method: string, path: string): Promise<void> => {
    const headers = { authorization: `Basic ${btoa("root:secret")}` };
    const response = await fetch(url + path, { method, headers });
    assert(response.ok, await response.text());
  };
  const range = (key: string) => ({ key: btoa(`${key}/`), range_end: btoa(`${key}0`) });

  for (const key of ["single", "txn/a", "nested/a", "gateway-txn/a", "console/a"]) await root.kv.put(key, "");
  const registration = await new Registry(root).register({ service: "billing", address: "127.0.0.1:1" });
  await registration.close();
  await root
    .txn()
    .then(op.delete("single"), op.delete({ prefix: "empty/" }))
    .else(op.delete({ prefix: "txn/" }))
    .commit();
  await root.kv.delete("single");
  await root
    .txn()
    .then(op.put("a", ""), op.delete("single"), op.list({ prefix: "a" }))
    .commit();
  await using namespaced = root.clone({ namespace: "app/" });
  await namespaced.kv.delete({ prefix: "sdk/" });
  const puts = Array.from({ length: 20 }, (_, i) => op.put(`padding/${i}`, ""));
  await root
    .txn()
    .then(...puts, op.delete({ prefix: "txn/" }))
    .commit();
  await root
    .txn()
    .then(
      root
        .txn()
        .if(compare("txn/a").exists())
        .else(op.delete({ prefix: "nested/" }))
        .asOp(),
    )
    .commit();
  await runInProcess([`--endpoints=${url}`, "--user=root:secret", "del", "--from-key", "z"]);
  const login = await fetch(`${url}/v3/auth/authenticate`, {
    method: "POST",
    body: '{"name":"root","password":"secret"}',
  });
  const headers = { authorization: ((await login.json()) as { token: string }).token };
  for (const [name, body] of [
    ["deleterange", range("gateway")],
    ["txn", { success: [{ request_delete_range: range("gateway-txn") }] }],
  ] as const)
    await (await fetch(`${url}/v3/kv/${name}`, { method: "POST", headers, body: JSON.stringify(body) })).text();
  await v2("PUT", "/v2/keys/dir/file?value=1");
  await v2("DELETE", "/v2/keys/dir?recursive=true");
  await using web = await startConsole({ endpoints: url });
  const { cookie } = await callApi(web, "/login", { body: { name: "root", password: "secret" } });
  const { revision } = (await callApi<{ revision: number }>(web, "/keys/count?prefix=console/", { cookie })).body;
  await callApi(web, "/keys/delete-batch", { cookie, body: { prefix: "console/", revision } });

  const events = eventsIn(path).filter(({ action }) => action.startsWith("KV/"));
  const lastKeyOf = ({ key, writes }: LogFields) => (writes as LogFields[] | undefined)?.at(-1)?.["key"] ?? key;
  assert.deepEqual(
    events.map((event) => `${summaryOf(event)} ${lastKeyOf(event.details)}`),
    [
      "KV/DeleteRange success root app/sdk/",
      "KV/Txn success root txn/",
      "KV/Txn success root nested/",
      "KV/DeleteRange success root z",
      "KV/DeleteRange success root gateway/",
      "KV/Txn success root gateway-txn/",
      "KV/Txn success root /v2/keys/dir/",
      "KV/Txn success root console/a",
    ],
  );
  for (const { address } of events) assert.match(address ?? "", /^127\.0\.0\.1:\d+$/);
});

test("writes are audited by option, in the server log by default", async (t) => {
  const logger = createMemoryLogger();
  await using member = await startLocalMember(tempDir(t), undefined, ["--audit-log-writes"], logger);
  await using client = await connect({ endpoints: member.clientUrls });
  await client.kv.put("app/a", "SECRET");
  await client.txn().then(op.get("app/a")).commit();
  await client.txn().then(op.put("app/b", "SECRET")).else(op.delete("app/c")).commit();
  await client.kv.delete({ prefix: "app/" });
  const events = logger.lines.filter(({ message, fields }) => message === "audit event" && fields["address"]);
  assert.deepEqual(
    events.map(({ fields }) => [fields["action"], fields["details"]]),
    [
      ["KV/Put", { key: "app/a" }],
      [
        "KV/Txn",
        {
          key: "app/b",
          writeCount: 2,
          writes: [
            { kind: "put", key: "app/b" },
            { kind: "delete-range", key: "app/c" },
          ],
        },
      ],
      ["KV/DeleteRange", { key: "app/", rangeEnd: "app0" }],
    ],
  );
});

test("every write of an applied txn is audited, and a rejected txn is abbreviated", async (t) => {
  const logger = createMemoryLogger();
  await using member = await startLocalMember(tempDir(t), undefined, ["--audit-log-writes"], logger);
  await using client = await connect({ endpoints: member.clientUrls });
  const keys = Array.from({ length: 300 }, (_, i) => `${"long/".repeat(60)}${i}`);
  const nested = [0, 100, 200].map((from) =>
    client
      .txn()
      .then(...keys.slice(from, from + 100).map((key) => op.put(key, "SECRET")))
      .asOp(),
  );
  const takeEvents = () =>
    logger.lines
      .splice(0)
      .flatMap(({ fields }) => (fields["action"] === "KV/Txn" ? [fields["details"] as LogFields] : []));
  await client
    .txn()
    .then(...nested, op.delete(Uint8Array.of(0xff)))
    .commit();
  const parts = takeEvents();
  assert.deepEqual(
    parts.flatMap(({ writes }) => writes),
    [...keys.map((key) => ({ kind: "put", key })), { kind: "delete-range", key: "\ufffd", keyHex: "ff" }],
  );
  for (const [index, details] of parts.entries()) {
    assert.deepEqual([details["part"], details["parts"], details["writeCount"]], [index + 1, parts.length, 301]);
    assert(JSON.stringify(details).length < 10_000);
  }

  await assert.rejects(
    client
      .txn()
      .then(...nested, op.put("a", "", { leaseId: 1n }))
      .commit(),
  );
  const rejected = takeEvents().map(({ writeCount, writes }) => [writeCount, (writes as LogFields[]).length]);
  assert.deepEqual(rejected, [[301, 16]]);
});

test("a range delete with a padded end is audited on a line of bounded size", async (t) => {
  const logger = createMemoryLogger();
  await using member = await startLocalMember(tempDir(t), undefined, [], logger);
  const rangeEnd = `staging/\xff${"\x01".repeat(100_000)}`;
  const body = JSON.stringify({ key: btoa("staging/"), range_end: btoa(rangeEnd) });
  await (await fetch(`${member.clientUrls[0]}/v3/kv/deleterange`, { method: "POST", body })).text();
  const { fields } = await logger.until((line) => line.fields["action"] === "KV/DeleteRange");
  const details = fields["details"] as LogFields;
  assert.deepEqual([fields["outcome"], details["key"], details["rangeEndBytes"]], ["success", "staging/", 100_009]);
  assert.match(String(details["rangeEndHex"]), /^73746167696e672fff(01){1015}$/);
  assert(JSON.stringify(fields).length < 10_000);
});

test("a change is audited with its real outcome even if the client cancels the call", async (t) => {
  const logger = createMemoryLogger();
  await using member = await startLocalMember(tempDir(t), undefined, ["--bcrypt-cost=4"], logger);
  const session = connectHttp2(member.clientUrls[0]!);
  t.after(() => session.destroy());
  const headers = { ":method": "POST", ":path": "/etcdserverpb.Auth/RoleAdd", "content-type": "application/grpc" };
  const stream = session.request(headers).on("error", () => undefined);
  // AuthRoleAddRequest { name: "r" }. Its fsync outlasts the stream.
  stream.end(Buffer.from("00000000030a0172", "hex"), () => stream.close(constants.NGHTTP2_CANCEL));
  const { fields } = await logger.until((line) => line.fields["action"] === "Auth/RoleAdd");
  await using client = await connect({ endpoints: member.clientUrls });
  assert.deepEqual([fields["outcome"], (await client.auth.roles.list()).roles], ["success", ["r"]]);
});

test("a rejected join is audited with its address and without its token", async (t) => {
  const logger = createMemoryLogger();
  await using _member = await startLocalMember(tempDir(t), undefined, [], logger);
  const { fields: listener } = await logger.until(({ message }) => message === "serving peer traffic");
  const token = formatJoinToken(generateJoinToken());
  const flags = ["--name=m2", `--join=${listener["address"]}`, `--token=${token}`, "--rejoin-file=none"];
  await assert.rejects(
    startLocalMember(tempDir(t), undefined, [...flags, "--initial-advertise-peer-urls=http://127.0.0.1:1"]),
    /token/,
  );
  const event = logger.lines.find(({ fields }) => fields["action"] === "member.join")?.fields;
  assert.equal(event?.["outcome"], "denied");
  assert.match(String(event["address"]), /^127\.0\.0\.1:\d+$/);
  assert(!JSON.stringify(event).includes(token.split(".")[2]!));
});

test("a file that cannot be opened fails the start", async (t) => {
  const flags = [`--audit-log=${join(tempDir(t), "missing", "audit.log")}`];
  await assert.rejects(startLocalMember(tempDir(t), undefined, flags), /failed to open the audit log: ENOENT/);
});

test("events that cannot be written go to the server log", {
  skip: process.platform !== "linux" && "requires Linux",
}, async (t) => {
  const logger = createMemoryLogger();
  await using member = await startLocalMember(tempDir(t), undefined, ["--audit-log=/dev/full"], logger);
  await using client = await connect({ endpoints: member.clientUrls });
  await client.auth.roles.add("r");
  await waitFor("the event", () => logger.lines.some(({ fields }) => fields["action"] === "Auth/RoleAdd"));
  assert(logger.lines.some(({ level, message }) => level === "error" && message === "failed to write the audit log"));
  assert((await metricOf(member.clientUrls[0]!, 'quorate_audit_events_dropped_total{reason="write_error"}')) >= 1);
});

test("a flood from many addresses is bounded, is counted, and hides no success", async () => {
  const clock = new VirtualClock();
  const lines: LogFields[] = [];
  const log = new AuditLog({ write: (line) => lines.push(line), clock, metrics: noMetrics });
  const event = { action: "Auth/Authenticate", outcome: "denied", details: {} } as const;
  for (let i = 0; i < 50_000; i++) log.record({ ...event, address: `host-${i % 1000}:${i}` });
  for (let i = 0; i < 30; i++) log.record({ ...event, outcome: "success" });
  await clock.advance(60_000);
  assert.equal(lines.length, 101 * 21 + 30);
  assert.equal(
    lines.reduce((sum, { suppressed = 1 }) => sum + Number(suppressed), 0),
    50_030,
  );
  log.record({ ...event, address: "host-1:1" });
  assert.equal(lines.at(-1)?.["suppressed"], undefined);
});

test("a user that keeps exceeding a limit cannot flood the audit log", () => {
  for (const [path, details] of [
    ["/etcdserverpb.KV/Put", 'quorate: rate limit exceeded: user "app" is limited to 1 requests per second'],
    ["/v3lockpb.Lock/Lock", "quorate: too many Lock and Campaign calls of this user are waiting on this member"],
  ] as const) {
    const lines: LogFields[] = [];
    const log = new AuditLog({ write: (line) => lines.push(line), clock: new VirtualClock(), metrics: noMetrics });
    const observer = auditCalls({}, log.record.bind(log), true);
    const call = { peer: "host:1", user: "app", request: {}, requestBytes: 0, responseBytes: 0 };
    for (let i = 0; i < 100; i++) observer.afterHandler?.({ path } as GrpcMethod, { code: 8, details }, call);
    log.flush();
    assert.deepEqual([lines.length, lines.at(-1)?.["suppressed"]], [21, 80], details);
  }
});

test("a user's request that the member had no memory to receive is always audited", () => {
  const lines: LogFields[] = [];
  const log = new AuditLog({ write: (line) => lines.push(line), clock: new VirtualClock(), metrics: noMetrics });
  const observer = auditCalls({}, log.record.bind(log), true);
  const call = { peer: "host:1", user: "app", request: {}, requestBytes: 0, responseBytes: 0 };
  for (let i = 0; i < 100; i++)
    observer.afterHandler?.({ path: "/v3lockpb.Lock/Lock" } as GrpcMethod, noReceiveMemory, call);
  assert.equal(lines.length, 100);
});

test("a failed txn is audited with all its writes, and never suppressed, only if it may have been applied", () => {
  const success = Array.from({ length: 20 }, (_, i) => ({ kind: "put", key: `k${i}`, lease: 0n }));
  const request = { operation: { kind: "txn", compares: [], success, failure: [] }, bytes: new Uint8Array() };
  /** Returns the number of writes on each line that 25 such failures cause. */
  const logFailures = (errorCode: ReplicaErrorCode, user: string | undefined): number[] => {
    const counts: number[] = [];
    const write = ({ details }: LogFields) => counts.push((details as { writes: unknown[] }).writes.length);
    const log = new AuditLog({ write, clock: new VirtualClock(), metrics: noMetrics });
    const observer = auditCalls({}, log.record.bind(log), true);
    const [code, details] = wireStatusOf(new ReplicaError(errorCode))!;
    const call = { peer: "host:1", user, request, requestBytes: 0, responseBytes: 0 };
    for (let i = 0; i < 25; i++)
      observer.afterHandler?.({ path: "/etcdserverpb.KV/Txn" } as GrpcMethod, { code, details }, call);
    return counts;
  };
  for (const code of ["timed-out", "leader-changed", "stopped-waiting", "response-dropped"] as const)
    assert.deepEqual(logFailures(code, undefined), Array(25).fill(20), code);
  for (const code of ["too-many-requests", "no-leader", "disk-full", "stalled"] as const) {
    assert.deepEqual(logFailures(code, undefined), Array(20).fill(16), code);
    assert.deepEqual(logFailures(code, "app"), Array(25).fill(16), code);
  }
});

test("only the listed RPCs are exempt from auditing, and no secret field is logged", () => {
  const events: AuditEvent[] = [];
  const observer = auditCalls({}, (event) => events.push(event), true);
  const request = { password: "x", hashedPassword: "x", token: "x", secret: "x", value: "x", csr: "x", newField: "x" };
  const call = { peer: "", user: undefined, request, requestBytes: 0, responseBytes: 0 };
  const exempt = Object.keys(methodShapes).filter((path) => {
    const before = events.length;
    observer.afterHandler?.({ path } as GrpcMethod, { code: 0, details: "" }, call);
    return events.length === before;
  });
  for (const { details } of events) assert.deepEqual(details, {});
  const reads =
    "Range RangeStream Watch LeaseKeepAlive LeaseTimeToLive LeaseLeases MemberList Status Hash HashKV AuthStatus " +
    "UserGet UserList RoleGet RoleList Leader Observe Check RevisionAt Attribute TokenList QuotaList TopPrefixes TopClients Get " +
    "CertificateList";
  assert.deepEqual(
    exempt.filter((path) => !reads.split(" ").includes(path.split("/")[2]!)),
    // Unlike KV.Txn, they reject writes.
    ["/quoratepb.Wait/Txn", "/quoratepb.Wait/Turn"],
  );
});

test("the password in a peer URL is not audited", () => {
  const peerURLs = ["http://10.0.0.1:2380", "http://user:secret@10.0.0.2:2380"];
  assert.deepEqual(requestFieldsOf({ peerURLs }), { peerURLs: [peerURLs[0], "http://***@10.0.0.2:2380"] });
});

test("an RPC that the table does not list is audited, even if it is named like a read or a write", () => {
  const actions: string[] = [];
  const observer = auditCalls({}, ({ action }) => actions.push(action), false);
  const call = { peer: "", user: undefined, request: {}, requestBytes: 0, responseBytes: 0 };
  const unlisted = ["Keys/GetSecret", "Keys/ResetStatus", "Keys/AllowList", "Keys/Put"];
  for (const name of unlisted)
    observer.afterHandler?.({ path: `/quoratepb.${name}` } as GrpcMethod, { code: 0, details: "" }, call);
  assert.deepEqual(actions, unlisted);
});

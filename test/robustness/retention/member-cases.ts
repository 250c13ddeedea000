// The connections, credentials and requests of a member.
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { connect as connectHttp2 } from "node:http2";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";
import { connect as connectTls, createSecureContext } from "node:tls";
import { Mutex } from "../../../recipes/index.ts";
import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { encodeHello } from "../../../server/peers/hello.ts";
import { callAuth } from "../../server/services/auth/open-streams.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { http2, http2On } from "../../server/transport/support/clients.ts";
import { acceptedVersions } from "../../support/peer-versions.ts";
import {
  connectAs,
  host,
  type Identity,
  jwtSecret,
  type ManagedMember,
  type OwnPkiMember,
  password,
  presenting,
} from "./deployment.ts";
import type { Case } from "./meter.ts";
import { addressOf, brokenConnections, expectStatus, insecure, keptAlive, portOf } from "./requests.ts";

const handshakes = 50;
const requests = 300;

const base64 = (value: string): string => Buffer.from(value).toString("base64");
const rangeOf = (id: number, headers = {}) => ({ method: "POST", headers, body: `{"key":"${base64(`k${id}`)}"}` });

function connection(name: string, url: string, status: number, identity: Partial<Identity>): Case {
  const options = { secureContext: createSecureContext(identity), ALPNProtocols: ["http/1.1"] };
  return { name, count: handshakes, run: () => expectStatus(status, `${url}/version`, {}, options) };
}

export async function managedCases(t: TestContext, { url, tls, guest, revoked }: ManagedMember): Promise<Case[]> {
  using pki = new TestPki();
  const foreign = pki.authority("foreign");
  return [
    connection("mutual TLS, HTTP/1.1", url, 200, tls),
    {
      name: "mutual TLS, HTTP/2",
      count: handshakes,
      run: async () => assert.equal((await http2(`${url}/version`, {}, tls)).status, 200),
    },
    connection("no certificate", url, 403, {}),
    connection("revoked managed certificate", url, 403, revoked),
    connection("untrusted certificate, without a CRL", url, 403, presenting(foreign.issue({}), foreign)),
    brokenConnections("client port", portOf(url)),
    ...(await grpcCases(t, url, tls, guest)),
    ...httpCases(t, url, tls),
  ];
}

async function grpcCases(
  t: TestContext,
  url: string,
  tls: ManagedMember["tls"],
  guest: ManagedMember["tls"],
): Promise<Case[]> {
  const [admin, denied] = [await connectAs(t, url, tls), await connectAs(t, url, guest)];
  const session = connectHttp2(url, tls);
  t.after(() => session.destroy());
  const call = async (path: string, status: string, headers: object, body: Buffer): Promise<void> => {
    const ask = { method: "POST", headers: { "content-type": "application/grpc", te: "trailers", ...headers }, body };
    assert.equal((await http2On(session, path, ask)).headers["grpc-status"], status);
  };
  const range = "/etcdserverpb.KV/Range";
  const keyA = Buffer.from([0, 0, 0, 0, 3, 10, 1, 97]);
  const cases: Record<string, Case["run"]> = {
    "get of a new key": (id) => admin.kv.get(`k${id}`),
    "list of a new prefix": (id) => admin.kv.count({ prefix: `k${id}/` }),
    "watch of a new key": async (id) => {
      for await (const _ of admin.watch(`k${id}`, { snapshot: true })) break;
    },
    "unknown lease": (id) => admin.raw.call(rpcMethods.lease.timeToLive, { ID: BigInt(id + 1), keys: true }),
    "denied get": (id) => assert.rejects(denied.kv.get(`k${id}`), { code: "PERMISSION_DENIED" }),
    "denied put": (id) => assert.rejects(denied.kv.put(`k${id}`, ""), { code: "PERMISSION_DENIED" }),
    "unknown gRPC method": (id) => call(`/etcdserverpb.KV/M${id}`, "12", { [`x-${id}`]: "v" }, keyA),
    "malformed gRPC message": () => call(range, "13", {}, Buffer.from([0, 0, 0, 0, 2, 10, 9])),
    "invalid token": (id) => call(range, "16", { token: `${String(id).padStart(16, "a")}.1` }, keyA),
  };
  return Object.entries(cases).map(([name, run]) => ({ name, count: requests, run }));
}

function httpCases(t: TestContext, url: string, tls: Identity): Case[] {
  const agent = keptAlive(t, tls);
  const logIn = (status: number, name: string, password: string) =>
    expectStatus(
      status,
      `${url}/v3/auth/authenticate`,
      { method: "POST", body: JSON.stringify({ name, password }) },
      agent,
    );
  const basic = (credentials: string) => ({ headers: { authorization: `Basic ${base64(credentials)}` } });
  return [
    { name: "unknown HTTP path", count: requests, run: (id) => expectStatus(404, `${url}/p${id}`, {}, agent) },
    { name: "metrics scrape", count: 20, run: () => expectStatus(200, `${url}/metrics`, {}, agent) },
    {
      name: "v2 get with Basic credentials",
      count: 200,
      run: (id) => expectStatus(404, `${url}/v2/keys/k${id}`, basic(`admin:${password}`), agent),
    },
    {
      name: "wrong Basic credentials",
      count: 60,
      run: (id) => expectStatus(401, `${url}/v2/keys/k`, basic(`admin:${id}`), agent),
    },
    { name: "login", count: 60, run: () => logIn(200, "admin", password) },
    { name: "login with a wrong password", count: 60, run: (id) => logIn(400, "admin", `p${id}`) },
    { name: "login of an unknown user", count: 60, run: (id) => logIn(400, `u${id}`, password) },
  ];
}

function signJwt(claims: object, secret = jwtSecret): string {
  const parts = [{ alg: "HS256" }, { exp: 2 ** 32, revision: 1000, ...claims }];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", secret).update(signed).digest("base64url")}`;
}

/** Returns an operation that reads a key through the JSON gateway with a token. */
function readingWith(
  t: TestContext,
  member: OwnPkiMember,
  status: number,
  tokenOf: (id: number) => string,
): Case["run"] {
  const agent = keptAlive(t, member.identities.direct);
  return (id) =>
    expectStatus(status, `${member.clientUrl}/v3/kv/range`, rangeOf(id, { authorization: tokenOf(id) }), agent);
}

export function ownPkiCases(t: TestContext, member: OwnPkiMember): Case[] {
  const { clientUrl, plainUrl, peerUrl, identities } = member;
  const token = signJwt({ username: "root" });
  return [
    {
      name: "plaintext connection",
      count: 400,
      run: (id) => expectStatus(200, `${plainUrl}/v3/kv/range`, rangeOf(id, { authorization: token })),
    },
    connection("certificate of a root CA, with a CRL", clientUrl, 200, identities.direct),
    connection("certificate of an intermediate CA, with a CRL", clientUrl, 200, identities.intermediate),
    connection("certificate on the CRL", clientUrl, 403, identities.revoked),
    connection("intermediate CA on the CRL", clientUrl, 403, identities.revokedIssuer),
    connection("expired certificate", clientUrl, 403, identities.expired),
    connection("untrusted certificate", clientUrl, 403, identities.foreign),
    peerConnection("peer connection", peerUrl, identities.intermediate, "members", /"members"/),
    peerConnection("peer of another cluster", peerUrl, identities.intermediate, "stream", /cluster/),
    peerConnection("untrusted peer", peerUrl, identities.foreign, "members", /not trusted/),
    brokenConnections("peer port", portOf(peerUrl)),
    {
      name: "client table, 3,000 addresses",
      count: 600,
      cache: { rounds: 4, maxBytes: 2000 * 512 },
      run: (id) =>
        expectStatus(200, `${plainUrl}/v3/kv/range`, rangeOf(id, { authorization: token }), {
          localAddress: addressOf(id),
        }),
    },
    {
      name: "token cache, 1,000 JWTs",
      count: 1000,
      cache: { rounds: 1, maxBytes: 1000 * 1024 },
      run: readingWith(t, member, 200, (id) => signJwt({ username: "root", jti: String(id) })),
    },
    { name: "JSON gateway get with a JWT", count: requests, run: readingWith(t, member, 200, () => token) },
    {
      name: "forged JWT",
      count: 200,
      run: readingWith(t, member, 401, (id) => signJwt({ username: `u${id}` }, "wrong")),
    },
  ];
}

export const helloOf = (purpose: "members" | "stream", id: number) => {
  const ids = { clusterId: BigInt(purpose === "members" ? 0 : id + 1), from: BigInt(id), to: 0n };
  return { ...ids, purpose, peerUrls: [], directoryId: 0n, historyId: 0n, versions: acceptedVersions };
};

function peerConnection(
  name: string,
  url: string,
  identity: Identity,
  purpose: "members" | "stream",
  expected: RegExp,
): Case {
  const run = async (id: number): Promise<void> => {
    const socket = connectTls({ host, port: portOf(url), ...identity, ...insecure });
    socket.write(encodeHello(helloOf(purpose, id)));
    assert.match(await text(socket), expected);
  };
  return { name, count: handshakes, run };
}

/** Writes that leave no live data. They are measured after a physical compaction, which empties the write buffer. */
export function writeCases(admin: Client): Case[] {
  const cases: Record<string, Case["run"]> = {
    "put and delete of a new key": async (id) => {
      await admin.kv.put(`k${id}`, "v");
      await admin.kv.delete(`k${id}`);
    },
    "lease with a key, revoked": async (id) => {
      const lease = await admin.lease.grant({ ttl: "60s" });
      await admin.kv.put(`k${id}`, "v", { leaseId: lease.id });
      await admin.lease.revoke(lease.id);
    },
    "lock with a new name": (id) => new Mutex(admin, `m${id}`).runExclusive(() => undefined),
    "new user, deleted": async (id) => {
      await callAuth(admin, "userAdd", {
        name: `u${id}`,
        password: "",
        options: { noPassword: true },
        hashedPassword: "",
      });
      await callAuth(admin, "userDelete", { name: `u${id}` });
    },
  };
  return Object.entries(cases).map(([name, run]) => ({
    name,
    count: name.includes("user") ? 50 : 300,
    concurrency: 50,
    run,
  }));
}

// Tests that passwords, tokens and signing keys never appear in files, logs, metrics or errors. Also tests token
// providers.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import { startMember } from "../../../../server/server.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { WireClient } from "../../../compat/conformance/wire-client.ts";
import { tempDir } from "../../../support/temp-dir.ts";

/** Starts a member and a client that record all logs and responses. */
async function open(t: TestContext, dataDir: string, flags: readonly string[]) {
  const lines: string[] = [];
  const logger: StructuredLogger = {
    log: (level, message, fields) => lines.push(`${level} ${message} ${JSON.stringify(fields, withNumbers)}`),
    child: () => logger,
  };
  const url = "http://127.0.0.1:0";
  const urls = ["--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", url];
  const resolved = await resolveConfig(["--data-dir", dataDir, ...urls, "--bcrypt-cost=4", ...flags], {});
  assert(resolved.kind === "config");
  const member = await startMember(resolved.config.member, { logger, onFailed: (error) => assert.fail(String(error)) });
  t.after(() => member.close());
  const [endpoint] = member.clientUrls as [string];
  const client = new WireClient(endpoint.replace("http://", ""));
  t.after(() => client.close());
  const errors: string[] = [];
  const call = async (method: string, request: object, token?: string): Promise<object> => {
    const result = await client.call(method, request, token === undefined ? {} : { metadata: { token } });
    if ("response" in result) return result.response;
    errors.push(result.status.message);
    return { error: result.status.message };
  };
  const login = async (name: string, password: string): Promise<string> =>
    ((await call("Auth/Authenticate", { name, password })) as { readonly token: string }).token;
  return { member, endpoint, lines, errors, call, login };
}

const withNumbers = (_name: string, value: unknown): unknown => (typeof value === "bigint" ? `${value}` : value);

function filesBelow(folder: string): { readonly name: string; readonly text: string }[] {
  return (readdirSync(folder, { recursive: true }) as string[])
    .map((name) => join(folder, name))
    .filter((path) => statSync(path).isFile())
    .map((name) => ({ name, text: readFileSync(name, "latin1") }));
}

const key = Uint8Array.of(0x61);

test("no password and no token is in any file, log line, metric or error", async (t) => {
  const dataDir = tempDir(t);
  const { member, endpoint, lines, errors, call, login } = await open(t, dataDir, []);
  const passwords = ["canary-of-root", "canary-of-alice", "canary-that-was-changed", "canary-that-is-wrong"] as const;
  const [ofRoot, ofAlice, changed, wrong] = passwords;
  await call("Auth/UserAdd", { name: "root", password: ofRoot });
  await call("Auth/UserAdd", { name: "alice", password: ofAlice });
  await call("Auth/UserGrantRole", { user: "root", role: "root" });
  await call("Auth/AuthEnable", {});
  const root = await login("root", ofRoot);
  const alice = await login("alice", ofAlice);
  await call("KV/Put", { key, value: key }, root);
  await call("KV/Put", { key, value: key }, alice);
  await call("KV/Range", { key }, "canaryTokenOfLie.1");
  await login("alice", wrong);
  await login("nobody", wrong);
  await call("Auth/UserChangePassword", { name: "alice", password: changed }, root);
  await call("KV/Put", { key, value: key }, alice);
  assert.deepEqual(errors, [
    "etcdserver: permission denied",
    "etcdserver: invalid auth token",
    "etcdserver: authentication failed, invalid user ID or password",
    "etcdserver: authentication failed, invalid user ID or password",
    "etcdserver: invalid auth token",
  ]);
  const metrics = await (await fetch(`${endpoint}/metrics`)).text();
  // Closing flushes pending writes to the store.
  await member.close();
  const canaries = [...passwords, root.slice(0, 16), alice.slice(0, 16), "canaryTokenOfLie"];
  const places = [...filesBelow(dataDir), { name: "log", text: lines.join("\n") }, { name: "metrics", text: metrics }];
  assert(
    places.some(({ text }) => text.includes("$2a$04$")),
    "the search finds what is there",
  );
  const found = places.flatMap(({ name, text }) =>
    canaries.filter((canary) => text.includes(canary)).map((canary) => `${canary} in ${name}`),
  );
  assert.deepEqual(found, []);
});

test("a JWT authenticates its user until the auth revision changes", async (t) => {
  const folder = tempDir(t);
  const { privateKey, publicKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const [privateFile, publicFile] = [join(folder, "jwt.key"), join(folder, "jwt.pub")];
  writeFileSync(privateFile, privateKey.export({ type: "pkcs8", format: "pem" }));
  writeFileSync(publicFile, publicKey.export({ type: "spki", format: "pem" }));
  const { call, login } = await open(t, join(folder, "data"), [
    `--auth-token=jwt,sign-method=ES256,pub-key=${publicFile},priv-key=${privateFile},ttl=1m`,
  ]);
  await call("Auth/UserAdd", { name: "root", password: "r" });
  await call("Auth/UserGrantRole", { user: "root", role: "root" });
  await call("Auth/AuthEnable", {});
  const token = await login("root", "r");
  const [head = "", claims = "", signature = ""] = token.split(".");
  const read = JSON.parse(Buffer.from(claims, "base64url").toString()) as { readonly [claim: string]: unknown };
  assert.deepEqual({ ...read, exp: 0 }, { username: "root", revision: 3, exp: 0 });
  for (let times = 0; times < 2; times++) assert("header" in (await call("KV/Put", { key, value: key }, token)));

  const other = Buffer.from(JSON.stringify({ ...read, revision: 99 })).toString("base64url");
  const none = Buffer.from(JSON.stringify({ alg: "none" })).toString("base64url");
  const invalid = { error: "etcdserver: invalid auth token" };
  for (const forged of [
    `${head}.${other}.${signature}`,
    `${none}.${claims}.`,
    `${none}.${claims}.${signature}`,
    "a.b.c",
  ]) {
    assert.deepEqual(await call("KV/Put", { key, value: key }, forged), invalid, forged);
  }

  await call("Auth/RoleAdd", { name: "r" }, token);
  assert.deepEqual(await call("KV/Put", { key, value: key }, token), {
    error: "etcdserver: revision of auth store is old",
  });
  assert("header" in (await call("KV/Put", { key, value: key }, await login("root", "r"))));

  // This token is first presented after the password has changed, and a new user of the same name does not revive it.
  for (const replace of [["UserChangePassword"], ["UserDelete", "UserAdd"]]) {
    const [name, password] = [`admin${replace.length}`, "p"];
    await call("Auth/UserAdd", { name, password }, token);
    const leaked = await login(name, password);
    for (const method of replace) await call(`Auth/${method}` as "Auth/UserAdd", { name, password: "new" }, token);
    await call("Auth/UserGrantRole", { user: name, role: "root" }, token);
    assert.deepEqual(await call("Auth/UserChangePassword", { name, password }, leaked), invalid);
  }
});

test("a password hash in a request is rejected, not ignored", async (t) => {
  const { call } = await open(t, tempDir(t), []);
  const rejected = { error: "failed to set the password: hashedPassword is not supported; set password instead" };
  for (const method of ["Auth/UserAdd", "Auth/UserChangePassword"] as const)
    assert.deepEqual(await call(method, { name: "alice", hashedPassword: "hash" }), rejected);
  assert("header" in (await call("Auth/UserAdd", { name: "alice", password: "secret", hashedPassword: "hash" })));
});

test("password login fails without a token provider", async (t) => {
  const { call } = await open(t, tempDir(t), ["--auth-token="]);
  await call("Auth/UserAdd", { name: "root", password: "r" });
  await call("Auth/UserGrantRole", { user: "root", role: "root" });
  assert("header" in (await call("Auth/AuthEnable", {})));
  for (const password of ["r", "wrong"])
    assert.deepEqual(await call("Auth/Authenticate", { name: "root", password }), {
      error: "etcdserver: authentication failed, invalid user ID or password",
    });
  assert.deepEqual(await call("KV/Range", { key }), { error: "etcdserver: user name is empty" });
  assert.deepEqual(await call("KV/Range", { key }, "a.1"), { error: "etcdserver: invalid auth token" });
});

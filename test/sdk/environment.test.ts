// Tests of clientOptionsFromEnv.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { clientOptionsFromEnv, InvalidArgumentError } from "../../sdk/index.ts";

const fromEnv = (env: NodeJS.ProcessEnv) => clientOptionsFromEnv({}, env);

test("QUORATECTL_ variables override ETCDCTL_ variables unless they are empty", () => {
  assert.deepEqual(fromEnv({}), { endpoints: ["127.0.0.1:2379"] });
  const env = {
    QUORATECTL_ENDPOINTS: "a:1, b:2",
    ETCDCTL_ENDPOINTS: "c:3",
    QUORATECTL_USER: "",
    ETCDCTL_USER: "u:p:q",
  };
  assert.deepEqual(fromEnv(env), { endpoints: ["a:1", "b:2"], credentials: { username: "u", password: "p:q" } });
  assert.deepEqual(fromEnv({ ETCDCTL_USER: "u:v", ETCDCTL_PASSWORD: "p" }).credentials, {
    username: "u:v",
    password: "p",
  });
});

test("any TLS setting turns on TLS for endpoints without a scheme", () => {
  const env = {
    ETCDCTL_ENDPOINTS: "a:1,http://b:2,unix:/run/q",
    ETCDCTL_CACERT: "ca",
    ETCDCTL_CERT: "c",
    ETCDCTL_KEY: "k",
  };
  assert.deepEqual(fromEnv(env), {
    endpoints: ["https://a:1", "http://b:2", "unix:/run/q"],
    tls: { caFile: "ca", certFile: "c", keyFile: "k" },
  });
  assert.deepEqual(fromEnv({ ETCDCTL_INSECURE_TRANSPORT: "0" }), { endpoints: ["https://127.0.0.1:2379"] });
  assert.deepEqual(fromEnv({ ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true" }).tls, { rejectUnauthorized: false });
  assert.equal(fromEnv({ ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "false" }).tls, undefined);
  assert.deepEqual(clientOptionsFromEnv({ endpoints: "a:1" }, { ETCDCTL_CACERT: "ca" }).endpoints, ["https://a:1"]);
});

test("an explicit token replaces the credentials in the environment", () => {
  const options = clientOptionsFromEnv({ token: "t", lazy: true }, { ETCDCTL_USER: "u:p" });
  assert.deepEqual(options, { endpoints: ["127.0.0.1:2379"], token: "t", lazy: true });
});

test("incomplete or contradictory variables are rejected by name, without the password", () => {
  for (const [name, env] of [
    ["USER", { ETCDCTL_USER: "u" }],
    ["PASSWORD", { ETCDCTL_PASSWORD: "secret" }],
    ["AUTH_JWT_TOKEN", { ETCDCTL_USER: "u:secret", ETCDCTL_AUTH_JWT_TOKEN: "secret" }],
    ["CERT", { ETCDCTL_KEY: "k" }],
    ["INSECURE_TRANSPORT", { ETCDCTL_INSECURE_TRANSPORT: "no" }],
    ["DISCOVERY_SRV", { ETCDCTL_DISCOVERY_SRV: "example.com" }],
  ] as const) {
    assert.throws(
      () => fromEnv(env),
      (error) =>
        error instanceof InvalidArgumentError &&
        error.message.includes(`ETCDCTL_${name}:`) &&
        !/secret/.test(error.message),
    );
  }
});

test("QUORATECTL_NAMESPACE must end with a slash, and the option overrides it", () => {
  assert.equal(fromEnv({ QUORATECTL_NAMESPACE: "prod/" }).namespace, "prod/");
  assert.equal(fromEnv({ ETCDCTL_NAMESPACE: "prod/" }).namespace, undefined);
  assert.equal(clientOptionsFromEnv({ namespace: "" }, { QUORATECTL_NAMESPACE: "prod/" }).namespace, "");
  assert.throws(() => fromEnv({ QUORATECTL_NAMESPACE: "prod" }), /must end with a slash; use "prod\/"/);
});

test("a context is used only with its own endpoints and TLS settings", (t) => {
  const dir = mkdtempSync(join(tmpdir(), "quorate-test-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const env = { QUORATECTL_CONTEXT: join(dir, "app") };
  const file = { version: 1, endpoints: ["a:1"], tls: { caFile: "ca.pem" }, token: "t" };
  writeFileSync(env.QUORATECTL_CONTEXT, JSON.stringify(file));
  assert.deepEqual(fromEnv(env), { endpoints: ["https://a:1"], tls: { caFile: join(dir, "ca.pem") }, token: "t" });
  for (const endpoints of ["a:1,b:1", "http://a:1"]) {
    assert.throws(() => clientOptionsFromEnv({ endpoints }, env), /not among its endpoints/);
    assert.throws(() => fromEnv({ ...env, ETCDCTL_ENDPOINTS: endpoints }), /not among its endpoints/);
  }
  assert.throws(() => fromEnv({ ...env, ETCDCTL_INSECURE_SKIP_TLS_VERIFY: "true" }), /cannot be combined/);
  assert.equal(fromEnv({ ...env, ETCDCTL_USER: "u:p" }).token, undefined);
});

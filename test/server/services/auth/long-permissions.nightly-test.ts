// Permissions may name keys that are longer than LMDB's. They are checked during apply, where an exception stops every member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { WireClient } from "../../../compat/conformance/wire-client.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";

test("a lease's keys are checked against a permission with very long bounds", async (t) => {
  const server = await quorateTarget().start({ args: ["--bcrypt-cost=4"] });
  t.after(() => server.dispose());
  const wire = new WireClient(new URL(server.endpoint).host);
  t.after(() => wire.close());
  const call = async (method: string, request: object): Promise<object> => {
    const result = await wire.call(method, request, { deadlineMs: 60_000 });
    return "response" in result ? result.response : assert.fail(`${method}: ${result.status.message}`);
  };
  const long = (suffix: string): Buffer => Buffer.from("k".repeat(5000) + suffix);
  await call("Auth/RoleAdd", { name: "user" });
  await call("Auth/RoleGrantPermission", { name: "user", perm: { permType: 2, key: long("b"), rangeEnd: long("d") } });
  for (const name of ["root", "user"]) {
    await call("Auth/UserAdd", { name, password: "secret" });
    await call("Auth/UserGrantRole", { user: name, role: name });
  }
  const cases = [
    [long("b"), true],
    [long("c".repeat(3000)), true],
    [long("a"), false],
    [long("d"), false],
    [Buffer.from("k".repeat(900)), false],
    [Buffer.from("k".repeat(1800)), false],
    [Buffer.from("l"), false],
  ] as const;
  for (const [index, [key]] of cases.entries()) {
    await call("Lease/LeaseGrant", { ID: BigInt(index + 1), TTL: 600n });
    await call("KV/Put", { key, lease: BigInt(index + 1) });
  }
  await call("Auth/AuthEnable", {});
  const { token } = (await call("Auth/Authenticate", { name: "user", password: "secret" })) as { token: string };

  const options = { metadata: { token }, deadlineMs: 60_000 };
  for (const [index, [, isAllowed]] of cases.entries()) {
    const result = await wire.call("Lease/LeaseRevoke", { ID: BigInt(index + 1) }, options);
    const outcome = "response" in result ? "revoked" : result.status.message;
    assert.equal(outcome, isAllowed ? "revoked" : "etcdserver: permission denied", `case ${index}`);
  }
});

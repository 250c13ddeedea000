// Every flag and field that needs an address to connect to rejects the same spellings of a wildcard.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isWildcard } from "../../../lib/net/own-address.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { runInProcess } from "./run-program.ts";

const addresses = ["0.0.0.0", "::", "0:0:0:0:0:0:0:0", "::0.0.0.0", "::ffff:0.0.0.0", "::FFFF:0:0", "::%1"];
/** These are not IP addresses, so they matter only where a host name is allowed. */
const names = ["0", "0.0", "00.0.0.0", "*"];

test("isWildcard recognizes every spelling, and no other address", () => {
  for (const host of [...addresses, ...names]) assert.equal(isWildcard(host), true, host);
  for (const host of ["", "0.0.0.1", "10.0.0.0", "::1", "::ffff:0.0.0.1", "0.example", "0.0.0.0.0"])
    assert.equal(isWildcard(host), false, host);
});

test("a member and a registry server do not advertise a wildcard to Consul clients", async () => {
  for (const address of addresses) {
    const flags = ["--registry-http-addr=127.0.0.1:0", `--registry-consul-advertise-addr=${address}`];
    const resolved = await resolveConfig(flags, {});
    assert(resolved.kind === "problems", address);
    assert.deepEqual(
      resolved.problems.map(({ expected }) => expected),
      ["an IP address of this host"],
    );
    // The invalid threshold is checked later. It keeps the server from starting if the address is accepted.
    const own = [...flags.map((flag) => flag.replace("registry-", "")), "--self-preservation-threshold=2"];
    const { stderr } = await runInProcess(["registry", "serve", ...own]);
    assert.match(stderr, /expected an IP address of this host/, address);
  }
});

test("an xDS bootstrap file does not point at a wildcard", async () => {
  for (const host of [...addresses, ...names]) {
    const address = `${host.includes(":") ? `[${host}]` : host}:8502`;
    const { stderr } = await runInProcess(["registry", "xds-bootstrap", "--for=grpc", `--xds-addr=${address}`]);
    assert.match(stderr, /expected an address to connect to/, host);
  }
});

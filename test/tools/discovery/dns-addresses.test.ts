// A resolver drops a response that comes from another address than the one that it queried.
import assert from "node:assert/strict";
import { test } from "node:test";
import { hasNamespaces, VirtualNetwork } from "../../support/network-namespaces.ts";
import { quorateProgram } from "../../support/paths.ts";
import { tempDir } from "../../support/temp-dir.ts";

const skip = !(await hasNamespaces()) && "requires iproute2 and network namespaces";

/** Exits with 0 once the server at the given address has responded. A new address may need a few attempts. */
const query = `
  const resolver = new (require("node:dns/promises").Resolver)({ timeout: 500, tries: 1 });
  resolver.setServers([process.argv[1]]);
  const ask = (left) => resolver.resolveSoa("quorate").catch(async (error) => {
    if (left === 0) throw error;
    await require("node:timers/promises").setTimeout(200);
    return ask(left - 1);
  });
  ask(30);`;

test("DNS on 0.0.0.0 responds from each address of the host, also from a new one", { skip }, async (t) => {
  const network = new VirtualNetwork();
  t.after(() => network.close());
  const [server, client] = await Promise.all([network.createMachine(1), network.createMachine(2)]);
  const mustRun = async (machine: typeof server, program: string, ...args: string[]): Promise<void> => {
    const child = machine.launch(program, args);
    assert.deepEqual(await child.closed, [0, null], `${args.at(-1)}: ${child.output}`);
  };
  const ip = (machine: typeof server, words: string): Promise<void> => mustRun(machine, "ip", ...words.split(" "));
  const ask = (from: typeof server, host: string): Promise<void> =>
    mustRun(from, process.execPath, "-e", query, `${host}:8600`);
  await ip(server, "address add 10.77.0.11/24 dev eth0");
  const start = (...args: string[]) => server.launch(process.execPath, [quorateProgram, ...args]);
  await start("serve", "--data-dir", tempDir(t)).waitForOutput("ready to serve client requests");
  await start("registry", "serve", "--dns-addr", "0.0.0.0:8600").waitForOutput("DNS server listening");

  for (const host of [server.address, "10.77.0.11"]) await ask(client, host);
  for (const host of ["127.0.0.1", "127.0.0.2", "127.0.1.1"]) await ask(server, host);
  await ip(server, "address add 10.77.0.12/24 dev eth0");
  await ask(client, "10.77.0.12");
});

// Tests DNS clients: dig, Node's resolver, and the C libraries. The C libraries only query port 53 of the servers in
// /etc/resolv.conf. They run with a private file mounted there, which requires root.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { Resolver } from "node:dns/promises";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { goValue } from "../../tools/discovery/http-support.ts";
import { startBackground } from "./background-program.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

/** A rarely used loopback address. systemd-resolved uses 127.0.0.53. */
const host = "127.0.86.53";
const port = 53;
const many = 60;

export interface LookupPrograms {
  readonly glibc: string;
  readonly musl: string;
}

export async function tryResolvers(
  programs: LookupPrograms,
  members: readonly ServerUnderTest[],
): Promise<readonly Outcome[]> {
  const folder = mkdtempSync(join(tmpdir(), "quorate-resolvers-"));
  const configuration = join(folder, "resolv.conf");
  writeFileSync(configuration, `nameserver ${host}\n`);
  const endpoints = members.map(({ endpoint }) => endpoint);
  const args = [
    "registry",
    "serve",
    `--endpoints=${endpoints.join(",")}`,
    `--dns-addr=${host}:${port}`,
    "--http-addr=",
  ];
  try {
    await using client = await connect(endpoints);
    await using server = startBackground({ program: process.execPath, args: [quorateProgram, ...args] });
    for (let number = 1; number <= many; number++) {
      const Addr = `10.0.0.${number}:80`;
      await client.kv.put(`services/many/${Addr}`, JSON.stringify({ Op: 0, Addr }));
    }
    await client.kv.put("services/shop/web/1", goValue("10.0.0.1:80", { ports: { grpc: 9443 } }));
    await client.kv.put("services/one/10.0.0.1:80", JSON.stringify({ Op: 0, Addr: "10.0.0.1:80" }));
    const resolver = new Resolver();
    resolver.setServers([`${host}:${port}`]);
    const isThere = async (name: string): Promise<boolean> =>
      (await resolver.resolve4(`${name}.service.quorate`).catch(() => [])).length > 0;
    await waitFor(`the services are found\n${server.output}`, () => isThere("one"));

    /** Runs the lookup in a mount namespace with its own resolv.conf. */
    const lookup = (program: string, name: string): number => {
      const script = 'mount --bind "$0" /etc/resolv.conf && exec "$1" "$2"';
      const shell = ["--mount", "sh", "-c", script, configuration, program, `${name}.service.quorate`];
      return Number(outputOf("unshare", shell));
    };
    const dig = (name: string, ...options: readonly string[]): number =>
      outputOf("dig", [`@${host}`, "+short", ...options, `${name}.service.quorate`])
        .split("\n")
        .filter((line) => /^\d/.test(line)).length;
    return [
      await outcomeOf("dig, UDP and TCP, one instance", async () => {
        assert.deepEqual([dig("one", "+ignore"), dig("one", "+tcp")], [1, 1]);
      }),
      await outcomeOf(`dig, UDP and TCP, ${many} instances`, async () => {
        assert.equal(dig("many", "+tcp"), many);
        assert.equal(dig("many", "+noedns"), many, "it asks again by TCP");
        const fitting = dig("many", "+noedns", "+ignore");
        assert(fitting > 20 && fitting < many);
      }),
      await outcomeOf("glibc", async () => {
        assert.deepEqual([lookup(programs.glibc, "one"), lookup(programs.glibc, "many")], [1, many]);
      }),
      await outcomeOf("musl", async () => {
        assert.equal(lookup(programs.musl, "one"), 1);
        // Older versions use the truncated response. Newer ones retry over TCP and return at most 48 addresses.
        assert(lookup(programs.musl, "many") > 20);
      }),
      await outcomeOf("Unbound, label by label", () => tryUnbound(folder)),
      await outcomeOf("Node's resolveSrv", async () => {
        const services = await resolver.resolveSrv("many.service.quorate");
        assert.equal(services.length, many);
        assert(services.every((service) => service.port === 80));
      }),
    ];
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Tests Unbound with strict QNAME minimization: it queries each label in turn and stops at the first NXDOMAIN. */
async function tryUnbound(folder: string): Promise<void> {
  const [ownPort] = await freePorts(1);
  const configFile = join(folder, "unbound.conf");
  writeFileSync(
    configFile,
    `server:
      interface: 127.0.0.1@${ownPort}
      username: ""
      chroot: ""
      pidfile: ""
      module-config: iterator
      do-not-query-localhost: no
      qname-minimisation-strict: yes
    stub-zone:
      name: quorate
      stub-addr: ${host}@${port}
    stub-zone:
      name: .
      stub-addr: ${host}@${port}
    `,
  );
  await using unbound = startBackground({ program: "unbound", args: ["-dd", "-c", configFile] });
  await waitFor("Unbound is ready", () => {
    assert(unbound.isRunning, unbound.output);
    return unbound.output.includes("start of service");
  });
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${ownPort}`]);
  const [found] = await resolver.resolveSrv("_grpc._tcp.web.shop.service.quorate");
  assert.deepEqual([found!.port, await resolver.resolve4(found!.name)], [9443, ["10.0.0.1"]]);
  assert.equal((await resolver.resolveSrv("many.service.quorate")).length, many);
}

function outputOf(program: string, args: readonly string[]): string {
  const { status, stdout, stderr } = spawnSync(program, args, { encoding: "utf8", timeout: 30_000 });
  assert.equal(status, 0, `${program} ${args.join(" ")}: ${stderr}${stdout}`);
  return stdout;
}

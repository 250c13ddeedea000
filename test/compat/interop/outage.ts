// Queries every interface of `quorate registry serve` while instances die and while the cluster is unavailable.
// Uses real processes and real time.
import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import Consul from "consul";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import type { TestProcess } from "../../support/process.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { ask } from "../../tools/discovery/http-support.ts";
import { startBackground } from "./background-program.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

const ttlSeconds = 5;
const outageMs = 60_000;
/** Within this time after an outage, the old leases expire and instances register again. */
const aftermathMs = 4 * ttlSeconds * 1000;

export async function tryOutage(members: readonly ServerUnderTest[]): Promise<readonly Outcome[]> {
  const endpoints = `--endpoints=${members.map(({ endpoint }) => endpoint).join(",")}`;
  const start = (...args: readonly string[]): TestProcess =>
    startBackground({ program: process.execPath, args: [quorateProgram, ...args, endpoints] });
  const register = (service: string, number: number): TestProcess =>
    start("service", "register", service, `--address=10.0.0.${number}:80`, `--ttl=${ttlSeconds}s`);
  const [dnsPort, httpPort] = (await freePorts(2)) as [number, number];
  await using _discovery = start(
    "registry",
    "serve",
    `--dns-addr=127.0.0.1:${dnsPort}`,
    `--http-addr=127.0.0.1:${httpPort}`,
  );
  await using _first = register("web", 1);
  await using _second = register("web", 2);
  await using dying = register("web", 3);
  await using _only = register("db", 4);
  await using dyingOnly = register("mail", 6);

  const count = counterAt(dnsPort, httpPort);
  const untilAllFind = (service: string, instances: number): Promise<void> =>
    waitFor(
      `every interface reports ${instances} instances of ${service}`,
      async () => (await count(service)) === `${instances}`,
    );
  const expectNoChange = async (when: string, forMs: number): Promise<void> => {
    for (const endMs = performance.now() + forMs; performance.now() < endMs; await sleep(20)) {
      assert.deepEqual([when, await count("web"), await count("db")], [when, "2", "1"]);
    }
  };
  type Step = (member: ServerUnderTest) => unknown;
  const outage = async (begin: Step, end: Step, affected = members): Promise<void> => {
    await Promise.all(affected.map(begin));
    try {
      await expectNoChange("meanwhile", outageMs);
    } finally {
      await Promise.all(affected.map(end));
    }
    await expectNoChange("afterwards", aftermathMs);
    // Register another instance, because a frozen cache would also have passed the checks above.
    await using late = register("web", 5);
    await untilAllFind("web", 3);
    await late.stop();
    await untilAllFind("web", 2);
  };
  await untilAllFind("db", 1);
  await untilAllFind("web", 3);
  await untilAllFind("mail", 1);
  return [
    // The duration is reported, not asserted.
    await outcomeOf(`gone from every answer after a kill (TTL ${ttlSeconds} s)`, async () => {
      await dying.kill();
      await untilAllFind("web", 2);
    }),
    await outcomeOf("the last instance is not preserved on a healthy cluster", async () => {
      await dyingOnly.kill();
      const url = `http://127.0.0.1:${httpPort}/v1/health/service/mail`;
      await waitFor("it expires", async () => {
        const { text } = await ask(url);
        assert.doesNotMatch(text, /preserved since/);
        return text.trim() === "[]";
      });
    }),
    await outcomeOf("no quorum for a minute", () =>
      outage(
        (member) => member.kill(),
        (member) => member.restart(),
        members.slice(1),
      ),
    ),
    await outcomeOf("all members dead for a minute", () =>
      outage(
        (member) => member.kill(),
        (member) => member.restart(),
      ),
    ),
    await outcomeOf("all members frozen for a minute", () =>
      outage(
        (member) => member.pause(),
        (member) => member.resume(),
      ),
    ),
  ];
}

/**
 * Returns a function that counts a service's instances through every interface. It yields one number if all agree, and
 * otherwise all results and errors.
 */
function counterAt(dnsPort: number, httpPort: number): (service: string) => Promise<string> {
  const consul = new Consul({ host: "127.0.0.1", port: httpPort });
  return async (service) => {
    // Use a new resolver to avoid its cache.
    const resolver = new Resolver();
    resolver.setServers([`127.0.0.1:${dnsPort}`]);
    const name = `${service}.service.quorate`;
    const answers = await Promise.allSettled([
      resolver.resolve4(name),
      resolver.resolveSrv(name),
      resolver.resolveTxt(name),
      consul.health.service({ service, passing: true }),
      consul.catalog.service.nodes(service),
      ask(`http://127.0.0.1:${httpPort}/prometheus/targets/${service}`).then(({ json }) => json),
    ]);
    return [...new Set(answers.map((one) => (one.status === "fulfilled" ? one.value.length : one.reason)))].join();
  };
}

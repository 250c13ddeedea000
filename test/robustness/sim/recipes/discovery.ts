// Registrations, and the resolvers that watch them. Once the faults end, every list must show exactly the running
// processes, with the data that each one set last.
import assert from "node:assert/strict";
import { isUnconfirmed } from "../../../../recipes/errors.ts";
import { type Registration, Registry } from "../../../../recipes/index.ts";
import type { App, Workload } from "./app.ts";

interface Instance {
  readonly app: App;
  registration: Registration;
  isDrained: boolean;
  version: number;
  /** What its resolver shows. */
  readonly list: () => readonly string[];
}

const service = "api";
const addressOf = (host: string): string => `${host}.example:80`;

export const registry: Workload = ({ world, fail }) => {
  const instances = new Map<string, Instance>();
  let lastVersion = 0;

  async function run(app: App): Promise<void> {
    const registry = new Registry(app.client, app.options);
    const resolver = await app.retry(() => registry.resolve(service, { keepLast: "5s" }));
    let revision = 0n;
    resolver.on("change", (change) => {
      if (change.revision < revision) fail(`a resolver went back from revision ${revision} to ${change.revision}`);
      revision = change.revision;
    });
    const register = (version: number) =>
      app.retry(() => registry.register({ service, address: addressOf(app.host), metadata: version }));
    const list = () =>
      resolver.endpoints.map(({ address, metadata, weight }) => `${address} ${metadata} ${weight}`).sort();
    const version = ++lastVersion;
    const own: Instance = { app, registration: await register(version), isDrained: false, version, list };
    instances.set(app.host, own);
    // A call that times out still takes effect later.
    const wait = { timeout: 2000 };
    const update = () => {
      own.version = ++lastVersion;
      return own.registration.update({ metadata: own.version }, wait);
    };
    const toggle = () => ((own.isDrained = !own.isDrained) ? own.registration.drain() : own.registration.resume(wait));
    const replace = async () => {
      // An unconfirmed removal continues in the background.
      await own.registration.close().catch((error: unknown) => assert(isUnconfirmed(error)));
      own.registration = await register(own.version);
      own.isDrained = false;
    };
    const steps = [
      update,
      update,
      toggle,
      replace,
      () => registry[app.pick(["drain", "resume"] as const)](app.pick([...instances.values()]).registration, wait),
    ];
    await app.repeat(1500, () => app.dwell().then<unknown>(app.pick(steps)));
  }

  async function verify(app: App): Promise<void> {
    const operator = new Registry(app.client);
    const all = [...instances.values()];
    const assertConverged = (listed: readonly Instance[]): void => {
      const endpoints = listed.map(({ app, version }) => `${addressOf(app.host)} ${version} 1`).sort();
      for (const instance of all) {
        assert.deepEqual(instance.list(), endpoints);
        assert.equal(instance.registration.state, listed.includes(instance) ? "registered" : "drained");
      }
    };
    const listed = all.filter(({ isDrained }) => !isDrained);
    const refs = listed.map(({ registration }) => registration);
    await app.eventually(async () => {
      for (const ref of refs) await operator.resume(ref);
      assertConverged(listed);
    });
    if (all.some(({ registration }) => registration.epoch > 1)) world.note("registered again");
    if (refs[0] !== undefined) await app.retry(() => operator.drain(refs[0]!));
    await app.eventually(() => assertConverged(listed.slice(1)));
  }

  return { run, verify };
};

// Resolver tests that wait for seconds. resolver.test.ts runs them in virtual time, and resolver-outage.nightly-test.ts against
// real servers.
import assert from "node:assert/strict";
import {
  openSession,
  type Registration,
  Registry,
  type Resolver,
  type ServiceEndpoint,
} from "../../../../recipes/index.ts";
import { type Client, QuorateError } from "../../../../sdk/index.ts";
import { outage, type RefusingProxy } from "../../../support/outage.ts";
import { waitFor } from "../../../support/wait.ts";

export const addresses = (list: readonly ServiceEndpoint[]): string => list.map(({ address }) => address).join(" ");

/** Every list that a resolver shows, from the first on. */
export function record(resolver: Resolver): string[] {
  const seen = [addresses(resolver.endpoints)];
  resolver.on("change", ({ endpoints }) => seen.push(addresses(endpoints)));
  return seen;
}

export const register = async (client: Client, service: string, ...where: readonly string[]) => {
  const registry = new Registry(client);
  return Promise.all(where.map((address) => registry.register({ service, address })));
};

interface Fixture {
  /** A client whose connection the test interrupts. */
  readonly cut: { readonly client: Client; readonly proxy: RefusingProxy };
  readonly direct: Client;
  readonly service: string;
}

export function defineTimingTests(test: (title: string, body: (fixture: Fixture) => Promise<void>) => void): void {
  test("a lost connection keeps the list and reports its age", async ({ cut, direct, service }) => {
    const [one, two] = await register(direct, service, "a:1", "b:1");
    await using resolver = await new Registry(cut.client).resolve(service, { maxStale: "5s", keepLast: 0 });
    const seen = record(resolver);
    await waitFor("it is connected", () => resolver.staleForMs() === 0);
    await cut.proxy.refuse();
    await waitFor("it is old", () => resolver.staleForMs() > 300);
    resolver.pick().end();
    assert.equal(addresses(resolver.endpoints), "a:1 b:1");
    await two!.close();
    await waitFor("it is too old", () => resolver.staleForMs() > 5_100);
    const host = new URL(cut.proxy.endpoint).hostname.replaceAll(".", "\\.");
    assert.throws(
      () => resolver.pick(),
      (error: unknown) =>
        error instanceof QuorateError &&
        error.code === "STALE" &&
        new RegExp(`ms old, .*: .*${host}`).test(error.message),
    );
    assert.equal(addresses(resolver.endpoints), "a:1 b:1");
    await cut.proxy.accept();
    await waitFor("it follows again", () => addresses(resolver.endpoints) === "a:1");
    // A replayed event does not prove that the watch has caught up, so the age is reset a little later.
    await waitFor("it is current", () => resolver.staleForMs() === 0);
    assert.equal(resolver.pick().endpoint.address, "a:1");
    assert.deepEqual(seen, ["a:1 b:1", "a:1"], "no false removal was ever shown");
    await one!.close();
  });

  test("instances that all expired after an outage are kept for keepLast", async ({ cut, direct, service }) => {
    const silently = async (): Promise<Registration> => {
      const session = await openSession(direct, { ttl: "60s" });
      return new Registry(direct, { session }).register({ service, address: "a:1" });
    };
    const one = await silently();
    await using keeping = await new Registry(cut.client).resolve(service, { keepLast: "4s" });
    await using trusting = await new Registry(cut.client).resolve(service, { keepLast: 0 });
    await outage(cut.proxy, keeping);
    await waitFor("it is connected", () => keeping.staleForMs() === 0);
    await direct.lease.revoke(one.session!.id);
    await waitFor("the emptiness is known", () => trusting.endpoints.length === 0 && keeping.staleForMs() > 0);
    assert.equal(addresses(keeping.endpoints), "a:1");
    assert.equal(keeping.pick().endpoint.address, "a:1");
    const isNobody = (error: unknown): boolean => error instanceof QuorateError && error.code === "NO_INSTANCES";
    assert.throws(() => trusting.pick(), isNobody);
    // It returns within keepLast, so the list is never empty.
    const seen = record(keeping);
    const again = await silently();
    await waitFor("it is true again", () => keeping.staleForMs() === 0);
    await direct.lease.revoke(again.session!.id);
    await waitFor("it is believed", () => keeping.endpoints.length === 0);
    assert.throws(() => keeping.pick(), isNobody);
    assert.deepEqual(seen.slice(-1), [""]);
    assert.equal(keeping.staleForMs(), 0);
  });

  test("a graceful deregistration takes effect immediately, also after a reconnect", async ({
    cut,
    direct,
    service,
  }) => {
    const session = await openSession(direct, { ttl: "60s" });
    const dying = await new Registry(direct, { session }).register({ service, address: "dying:1" });
    const [drained, closed] = await register(direct, service, "drained:1", "closed:1");
    await using resolver = await new Registry(direct).resolve(service);
    await using late = await new Registry(cut.client).resolve(service);
    await cut.proxy.refuse();
    await waitFor("it is cut off", () => late.staleForMs() > 1100);
    await drained!.drain();
    await closed!.close();
    await waitFor("two are gone", () => addresses(resolver.endpoints) === "dying:1");
    await direct.lease.revoke(session.id);
    await waitFor("it has expired on a healthy cluster", () => resolver.endpoints.length === 0);
    await cut.proxy.accept();
    await waitFor("the late one knows as much", () => addresses(late.endpoints) === "dying:1");
    await dying.close();
    await drained!.resume();
    await waitFor("somebody is there", () =>
      [resolver, late].every((each) => addresses(each.endpoints) === "drained:1"),
    );
    await drained!.drain();
    await waitFor("nobody is there", () => [resolver, late].every((each) => each.endpoints.length === 0));
    assert.deepEqual([resolver.staleForMs(), late.staleForMs()], [0, 0]);
    await drained!.close();
  });
}

// Tests of the endpoint cache (cacheDir).
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { Registry, type Resolver, registerGrpcResolver } from "../../../../recipes/index.ts";
import { connect, QuorateError, TimeoutError } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";

const scratch = mkdtempSync(join(tmpdir(), "quorate-lists-"));
after(() => rmSync(scratch, { recursive: true, force: true }));
const folderFor = (): string => mkdtempSync(join(scratch, "f-"));

const warnings: string[] = [];
const onWarning = ({ message }: Error): void => void warnings.push(message);
process.on("warning", onWarning);
after(() => process.off("warning", onWarning));

const addresses = ({ endpoints }: Resolver): string => endpoints.map(({ address }) => address).join(" ");

eachTarget((world) => {
  /** A service with two instances whose list is on disk, and a client that cannot reach the cluster. */
  async function savedAndCut(service: string, cacheDir: string) {
    const direct = await world.connect();
    const registry = new Registry(direct, { cacheDir });
    const registrations = await Promise.all(["a:1", "b:1"].map((address) => registry.register({ service, address })));
    await (await registry.resolve(service)).close();
    const cut = await connectThroughProxy(world);
    await cut.proxy.refuse();
    await waitFor("it is cut off", () => cut.client.state !== "connected");
    return { direct, registrations, cut };
  }

  test("a resolver never uses the list of another namespace", async () => {
    const cacheDir = folderFor();
    const [staging, production] = [`${world.prefix()}staging/`, `${world.prefix()}production/`];
    const registry = new Registry(await world.connect({ namespace: staging }), { cacheDir });
    await using _ = await registry.register({ service: "billing", address: "a:1" });
    await (await registry.resolve("billing")).close();
    const resolveOffline = async (namespace: string) => {
      await using client = await connect({ endpoints: "127.0.0.1:1", lazy: true, namespace });
      await using resolver = await new Registry(client, { cacheDir }).resolve("billing", { timeout: 50 });
      return resolver.endpoints.map(({ address }) => address);
    };
    await assert.rejects(resolveOffline(production), { name: "TimeoutError" });
    await assert.rejects(resolveOffline(""), { name: "TimeoutError" });
    assert.deepEqual(await resolveOffline(staging), ["a:1"]);
  });

  test("a resolver starts from the cache during an outage, warns and catches up later", async () => {
    const cacheDir = folderFor();
    const service = `${world.prefix()}shop/billing`;
    const { direct, registrations, cut } = await savedAndCut(service, cacheDir);
    const file = join(cacheDir, `${encodeURIComponent(`services/${service}`)}.json`);
    assert.deepEqual(readdirSync(cacheDir), [file.slice(cacheDir.length + 1)]);
    assert.equal(statSync(file).mode & 0o777, 0o600);
    const savedAt = new Date(Date.now() - 3_600_000);
    utimesSync(file, savedAt, savedAt);
    const registry = new Registry(cut.client, { cacheDir });
    await using resolver = await registry.resolve(service, { timeout: 100, maxStale: "30m" });
    assert.equal(addresses(resolver), "a:1 b:1");
    assert.equal(resolver.savedAt?.getTime(), savedAt.getTime());
    assert(resolver.staleForMs() >= 3_600_000);
    assert.throws(
      () => resolver.pick(),
      (error) => error instanceof QuorateError && error.code === "STALE",
    );
    await waitFor("it is told", () =>
      warnings.some((text) => text.includes(file) && /2 instances, 36\d\d s old/.test(text)),
    );
    assert.equal(statSync(file).mtime.getTime(), savedAt.getTime(), "what is not known to be true is not marked so");
    await registrations[0]!.close();
    const third = await new Registry(direct).register({ service, address: "c:1" });
    await cut.proxy.accept();
    await waitFor("the list of now", () => addresses(resolver) === "b:1 c:1");
    assert.equal(resolver.savedAt, undefined);
    resolver.pick().end();
    await resolver.close();
    assert.match(readFileSync(file, "utf8"), /"c:1/);
    await Promise.all([registrations[1]!.close(), third.close()]);
    await cut[Symbol.asyncDispose]();
  });

  test("cached instances that are all gone after the outage are kept for keepLast", async () => {
    const cacheDir = folderFor();
    const service = `${world.prefix()}s`;
    const { direct, registrations, cut } = await savedAndCut(service, cacheDir);
    const registry = new Registry(cut.client, { cacheDir });
    await using believing = await registry.resolve(service, { timeout: 100 });
    await using doubting = await registry.resolve(service, { timeout: 100, keepLast: 0 });
    assert.deepEqual([addresses(believing), addresses(doubting)], ["a:1 b:1", "a:1 b:1"]);
    await Promise.all(registrations.map((registration) => registration.close()));
    assert.equal(await direct.kv.count({ prefix: `services/${service}` }), 0);
    await cut.proxy.accept();
    await waitFor("the cluster is heard", () => doubting.endpoints.length === 0);
    await waitFor("both have heard it", () => believing.savedAt === undefined);
    assert.equal(addresses(believing), "a:1 b:1");
    await cut[Symbol.asyncDispose]();
  });

  test("with an unusable cache file, resolve() warns and waits for the cluster", async () => {
    const cacheDir = folderFor();
    const service = `${world.prefix()}s`;
    const { registrations, cut } = await savedAndCut(service, cacheDir);
    const registry = new Registry(cut.client, { cacheDir });
    assert((await rejection(registry.resolve("unknown", { timeout: 100 }))) instanceof TimeoutError);
    const file = join(cacheDir, `${encodeURIComponent(`services/${service}`)}.json`);
    writeFileSync(file, readFileSync(file, "utf8").slice(0, -10));
    assert((await rejection(registry.resolve(service, { timeout: 100 }))) instanceof TimeoutError);
    await waitFor("it is told", () =>
      warnings.some((text) => text.startsWith(`${service}: failed to read the endpoint cache ${file}`)),
    );
    await cut.proxy.accept();
    await using resolver = await registry.resolve(service);
    assert.equal(addresses(resolver), "a:1 b:1");
    await Promise.all(registrations.map((registration) => registration.close()));
    await cut[Symbol.asyncDispose]();
  });

  test("an unwritable cacheDir causes one warning and does not affect the resolver", async () => {
    const notFolder = join(folderFor(), "file");
    writeFileSync(notFolder, "");
    const service = `${world.prefix()}s`;
    const registry = new Registry(await world.connect(), { cacheDir: notFolder });
    const registration = await registry.register({ service, address: "a:1" });
    await using resolver = await registry.resolve(service);
    assert.equal(addresses(resolver), "a:1");
    const told = (): number =>
      warnings.filter((text) => text.includes("failed to write the endpoint cache") && text.includes(notFolder)).length;
    await waitFor("it is told", () => told() > 0);
    await registration.update({ weight: 2 });
    await waitFor("the list has changed", () => resolver.endpoints[0]?.weight === 2);
    await resolver.close();
    assert.equal(told(), 1);
    await registration.close();
  });

  test("a gRPC channel falls back to the cache", async () => {
    const cacheDir = folderFor();
    const service = `${world.prefix()}s`;
    const { registrations, cut } = await savedAndCut(service, cacheDir);
    const told: string[] = [];
    type ResolverClass = new (target: object, listener: object) => { updateResolution(): void; destroy(): void };
    let ResolverOf: ResolverClass | undefined;
    const registerResolver = (_: string, given: unknown): void => {
      ResolverOf = given as ResolverClass;
    };
    const registry = new Registry(cut.client, { cacheDir });
    registerGrpcResolver(
      { experimental: { ...grpc.experimental, registerResolver }, Metadata: grpc.Metadata },
      registry,
    );
    const resolver = new ResolverOf!({ path: service }, (result: { readonly value?: unknown }) =>
      told.push(JSON.stringify(result.value ?? result)),
    );
    resolver.updateResolution();
    await waitFor("it is told", () => told.length === 1);
    assert.equal(told[0], '[{"addresses":[{"host":"a","port":1}]},{"addresses":[{"host":"b","port":1}]}]');
    resolver.destroy();
    await cut.proxy.accept();
    await Promise.all(registrations.map((registration) => registration.close()));
    await cut[Symbol.asyncDispose]();
  });
});

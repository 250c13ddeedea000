// The cases that every xDS client must pass. Each uses service names of its own.
import assert from "node:assert/strict";
import { join } from "node:path";
import { launchNode, type TestProcess } from "../../../support/process.ts";
import { sleep } from "../../../support/wait.ts";
import { endpointsOf } from "../discovery-process.ts";
import { type Case, type Fixture, freePort } from "./fixture.ts";
import { cutOffBehindBalancer, cutOffWithTwoAddresses } from "./stale-cases.ts";
import { Traffic } from "./traffic.ts";

/** The outcome of a call that finds no usable instance. */
const unavailable = ({ protocol }: Fixture): string => (protocol === "grpc" ? "UNAVAILABLE" : "503");

const weights: Case = async (fixture) => {
  await fixture.add("weights", "a", { weight: 3 });
  await fixture.add("weights", "b");
  return new Traffic(fixture.client, "weights").splits({ a: 3, b: 1 }, 16_000, 0.1);
};

const fractions: Case = async (fixture) => {
  const weights = { a: 0.25, b: 0.25, c: 0.5 };
  for (const [name, weight] of Object.entries(weights)) await fixture.add("fractions", name, { weight });
  return new Traffic(fixture.client, "fractions").splits(weights, 3000, 0.25);
};

const duplicateAddress: Case = async (fixture) => {
  const traffic = new Traffic(fixture.client, "duplicate");
  const { port } = await fixture.add("duplicate", "a", { id: "first" });
  const second = await fixture.register("duplicate", port, { id: "second" });
  await fixture.add("duplicate", "b");
  const figure = await traffic.splits({ a: 2, b: 1 }, 4000, 0.25);
  await traffic.survives(async () => {
    await second.close();
    await fixture.add("duplicate", "c");
    await traffic.reaches("a", "b", "c");
  });
  return figure;
};

const rollingDeploy: Case = async (fixture) => {
  const traffic = new Traffic(fixture.client, "deploy");
  const program = join(import.meta.dirname, "deployed-backend.ts");
  const start = async (name: string): Promise<TestProcess> => {
    const endpoints = endpointsOf(fixture.members).join();
    const backend = launchNode([program, endpoints, fixture.protocol, "deploy", name, String(await freePort())]);
    fixture.defer(() => backend.kill());
    await backend.waitForOutput("registered");
    return backend;
  };
  const old = await Promise.all([start("old0"), start("old1")]);
  await traffic.reaches("old0", "old1");
  return traffic.survives(async () => {
    for (const [index, backend] of old.entries()) {
      await start(`new${index}`);
      assert.deepEqual(await backend.stop(), [0, null], backend.output);
    }
    await traffic.reaches("new0", "new1");
  }, 5000);
};

/** No call may fail during or after the disruption, and an update must arrive afterwards. */
const disruption =
  (service: string, disrupt: Case): Case =>
  async (fixture) => {
    const traffic = new Traffic(fixture.client, service);
    await fixture.add(service, "a");
    await fixture.add(service, "b");
    await traffic.reaches("a", "b");
    return traffic.survives(async () => {
      await disrupt(fixture);
      await fixture.add(service, "c");
      await traffic.reaches("a", "b", "c");
    });
  };

/** Kills all members, runs `meanwhile`, and restarts them after `outageMs`. */
const outage =
  (outageMs: number, meanwhile?: Case): Case =>
  async (fixture) => {
    await Promise.all(fixture.members.map((member) => member.kill()));
    try {
      await meanwhile?.(fixture);
      await sleep(outageMs);
    } finally {
      await Promise.all(fixture.members.map((member) => member.restart()));
    }
  };

const noInstances: Case = async (fixture) => {
  const traffic = new Traffic(fixture.client, "flapping");
  const missing = fixture.protocol === "grpc" ? "UNAVAILABLE" : "404";
  const first = await traffic.send(1);
  assert.equal(first.outcomes, missing, String(first));
  const { port } = await fixture.serve("a");
  for (let round = 0; round < 4; round++) {
    const registration = await fixture.register("flapping", port);
    await traffic.reaches("a");
    await registration.close();
    await traffic.reaches(missing);
  }
};

const zones: Case = async (fixture) => {
  const traffic = new Traffic(await fixture.startClient(["--zone=eu-1,eu-2"]), "zones");
  const first = await fixture.add("zones", "first", { zone: "eu-1" });
  const second = await fixture.add("zones", "second", { zone: "eu-2" });
  await fixture.add("zones", "far", { zone: "us-1" });
  await fixture.add("zones", "zoneless");
  await new Traffic(fixture.client, "zones").reaches("first", "second", "far", "zoneless");
  await traffic.reaches("first");
  const figure = await traffic.survives(async () => {
    await first.registration.drain();
    await traffic.reaches("second");
    await second.registration.drain();
    await traffic.reaches("far", "zoneless");
    await second.registration.resume();
    await traffic.reaches("second");
    await first.registration.resume();
    await traffic.reaches("first");
  });
  first.stopServing();
  await traffic.reaches("second");
  second.stopServing();
  await traffic.reaches("far", "zoneless");
  await fixture.serve("first", { port: first.port });
  await traffic.reaches("first");
  return figure;
};

const spillover: Case = async (fixture) => {
  const traffic = new Traffic(await fixture.startClient(["--zone=eu-1"]), "spillover");
  await fixture.add("spillover", "survivor", { zone: "eu-1" });
  const lost = await fixture.add("spillover", "lost", { zone: "eu-1", weight: 9 });
  await fixture.add("spillover", "far", { zone: "eu-2", weight: 10 });
  await traffic.reaches("survivor", "lost");
  let figure = "";
  await traffic.survives(async () => {
    await lost.registration.drain();
    figure = await traffic.splits({ survivor: 14, far: 86 }, 2000, 0.35);
    await lost.registration.resume();
    await traffic.reaches("survivor", "lost");
  });
  return figure;
};

const refusedConnections: Case = async (fixture) => {
  const traffic = new Traffic(fixture.client, "refusing");
  const { port } = await fixture.add("refusing", "live");
  // The backend listens only on 127.0.0.1.
  for (let host = 2; host < 12; host++) await fixture.register("refusing", port, { address: `127.0.0.${host}` });
  await traffic.reaches("live");
  return traffic.survives(async () => undefined, 1000);
};

const weightChanges: Case = async (fixture) => {
  const traffic = new Traffic(fixture.client, "reweighted");
  const { registration: a } = await fixture.add("reweighted", "a");
  const { registration: b } = await fixture.add("reweighted", "b");
  await traffic.reaches("a", "b");
  return traffic.survives(async () => {
    await a.update({ weight: 0 });
    await traffic.reaches("b");
    // If all weights are 0, all instances get calls.
    await b.update({ weight: 0 });
    await traffic.reaches("a", "b");
    await a.update({ weight: 2 });
    await traffic.reaches("a");
    await b.update({ weight: 1 });
    await traffic.splits({ a: 2, b: 1 }, 4000, 0.25);
  });
};

const health: Case = async (fixture) => {
  const traffic = new Traffic(fixture.client, "health");
  let isHealthy = true;
  await fixture.add("health", "checked", { check: { run: () => isHealthy, interval: "50ms" } });
  const { registration } = await fixture.add("health", "drained");
  const instance = (await fixture.registry.inspect("health")).find(({ key }) => key === registration.key)!;
  await traffic.reaches("checked", "drained");
  await traffic.survives(async () => {
    assert.equal(await fixture.registry.drain(instance), "done");
    await traffic.reaches("checked");
  });
  isHealthy = false;
  await traffic.reaches(unavailable(fixture));
  assert.equal(await fixture.registry.resume(instance), "done");
  await traffic.reaches("drained");
  isHealthy = true;
  await traffic.reaches("checked", "drained");
};

const names: Case = async (fixture) => {
  await fixture.add("shop", "parent");
  await fixture.add("shop/cart", "child");
  const hosts = ["cart.shop", "cart.shop.localhost", "cart.shop.localhost:8080"];
  for (const name of fixture.protocol === "grpc" ? ["shop/cart"] : hosts) {
    await new Traffic(fixture.client, name).reaches("child");
  }
  await new Traffic(fixture.client, "shop").reaches("parent");
};

const namedPorts: Case = async (fixture) => {
  const [named, admin] = [await fixture.serve("named"), await fixture.serve("admin")];
  await fixture.add("ports", "unused", { metadata: { ports: { [fixture.protocol]: named.port, admin: admin.port } } });
  await fixture.add("ports", "plain");
  await new Traffic(fixture.client, "ports").reaches("named", "plain");
  if (fixture.protocol === "grpc") await new Traffic(fixture.client, "ports~admin").reaches("admin");
};

const heavyInstanceFails: Case = async (fixture) => {
  const traffic = new Traffic(fixture.client, "canary");
  const heavy = await fixture.add("canary", "heavy", { weight: 50 });
  await fixture.add("canary", "light");
  await traffic.send(64);
  heavy.stopServing();
  await traffic.reaches("light");
};

const hostName: Case = async (fixture) => {
  await fixture.add("hosts", "byName", { address: "localhost" });
  await fixture.add("hosts", "byAddress");
  await new Traffic(fixture.client, "hosts").reaches("byName", "byAddress");
};

const outliers: Case = async (fixture) => {
  const healthy = ["a", "b", "c", "d"];
  for (const name of healthy) await fixture.add("outliers", name);
  await fixture.register("outliers", (await fixture.serve("failing", { isFailing: true })).port);
  const byDefault = new Traffic(fixture.client, "outliers");
  const optedIn = new Traffic(await fixture.startClient(["--outlier-detection"]), "outliers");
  await byDefault.reaches(...healthy, fixture.protocol === "grpc" ? "UNAVAILABLE" : "500");
  // The default client has seen failures for longer than the other one, when that ejects the instance.
  let isEjected = false;
  const ejection = optedIn.reaches(...healthy).finally(() => {
    isEjected = true;
  });
  await Promise.all([ejection, byDefault.send(0, () => !isEjected)]);
  assert.ok((await byDefault.send(256)).failed > 0, "the default client ejected the instance");
};

const tls: Case = async (fixture) => {
  const authority = fixture.pki.authority("authority");
  const { certFile, keyFile } = authority.issue({ commonName: "discovery", hosts: ["127.0.0.1"] });
  const discovery = await fixture.startDiscovery([`--cert-file=${certFile}`, `--key-file=${keyFile}`]);
  await fixture.add("tls", "a");
  const traffic = new Traffic(
    await fixture.startClient([`--xds-cacert=${authority.certFile}`], discovery.xdsPort),
    "tls",
  );
  const { lacksTls } = fixture.implementation;
  await traffic.reaches(lacksTls ? "UNAVAILABLE" : "a");
  return lacksTls ? "this client lacks TLS" : undefined;
};

/** The cases by title, in the order in which they must run. */
export const casesWith = (outageMs: number): Readonly<Record<string, Case>> => ({
  "weights 3:1": weights,
  "fractional and equal weights": fractions,
  "two registrations of one address": duplicateAddress,
  "rolling deploy": rollingDeploy,
  "unknown name, and a service that empties": noInstances,
  "zone preference and failover": zones,
  "spillover from a depleted zone": spillover,
  "ten instances refuse connections": refusedConnections,
  "weight changes under load": weightChanges,
  "drained and unhealthy instances": health,
  "a name with a slash": names,
  "an instance with most of the weight fails": heavyInstanceFails,
  "named ports": namedPorts,
  "an instance with a host name": hostName,
  "outlier detection is opt-in": outliers,
  TLS: tls,
  "stale servers behind a TCP balancer": cutOffBehindBalancer,
  "stale servers at two addresses": cutOffWithTwoAddresses,
  "discovery restarts": disruption("restart", ({ discovery }) => discovery.restart("SIGTERM")),
  "the cluster is down": disruption("outage", outage(outageMs)),
  "discovery crashes while the cluster is down": disruption(
    "crash",
    outage(outageMs, ({ discovery }) => discovery.restart("SIGKILL")),
  ),
  "no update was rejected": ({ discovery }) => discovery.assertNoNacks(),
});

// Runs generated histories of processes that register the same ID, and checks who holds its key.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Registration, Registry } from "../../../../recipes/index.ts";
import type { World } from "../../../sdk/harness.ts";
import { fc } from "../../../support/fast-check.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget, type ProxiedClient } from "../../support.ts";

interface Process extends ProxiedClient {
  readonly registration: Registration;
  readonly check: { isPassing: boolean };
  drainedBy?: "self" | "operator" | undefined;
}

const stateWithoutKey = ({ drainedBy, check }: Process) =>
  drainedBy !== undefined ? "drained" : check.isPassing ? "replaced" : "unhealthy";
const wantsKey = (process: Process): boolean => stateWithoutKey(process) === "replaced";
const ownerOf = (value: string | undefined): string | undefined => value && JSON.parse(value).Instance.id;

const actions = ["start", "stop", "kill", "partition", "outage", "drain", "operate", "check", "update"] as const;
type Action = (typeof actions)[number];

async function runHistory(world: World, steps: readonly (readonly [Action, number])[]): Promise<void> {
  await using admin = await world.connect();
  const operator = new Registry(admin);
  const service = `${world.prefix()}s`;
  const key = `services/${service}/one`;
  const { revision } = await admin.kv.put(`${service}-start`, "");
  const started: Process[] = [];
  const live = new Set<Process>();
  /** By registration ID, a revision after which it must not write. */
  const ended = new Map<string, bigint>();
  let holder: Process | undefined;

  async function start(): Promise<Process> {
    const proxied = await connectThroughProxy(world);
    const check = { isPassing: true };
    const registration = await new Registry(proxied.client).register({
      service,
      id: "one",
      address: `host:${started.length + 1}`,
      check: { run: () => check.isPassing, interval: 20, failureThreshold: 1 },
    });
    const process = { ...proxied, registration: registration.on("warning", () => undefined), check };
    started.push(process);
    live.add(process);
    return process;
  }

  /** Disconnects the processes, and ends their leases as an expiry would. */
  async function expire(processes: readonly Process[]): Promise<void> {
    await Promise.all(processes.map(({ proxy }) => proxy.refuse()));
    for (const id of new Set(processes.map(({ registration }) => registration.session!.id))) {
      await admin.lease.revoke(id).catch((error) => assert.equal(error.code, "LEASE_NOT_FOUND"));
    }
  }

  async function act(action: Action, process: Process): Promise<void> {
    const { registration } = process;
    if (action === "stop" || action === "kill") {
      await (action === "stop" ? registration.close({ timeout: "30s" }) : expire([process]));
      live.delete(process);
      ended.set(registration.registrationId, (await admin.kv.put(`${service}-end`, "")).revision);
    } else if (action === "partition" || action === "outage") {
      const affected = action === "outage" ? [...live] : [process];
      await expire(affected);
      await Promise.all(affected.map(({ proxy }) => proxy.accept()));
      if (holder !== undefined && affected.includes(holder)) holder = undefined;
    } else if (action === "drain") {
      process.drainedBy = process.drainedBy === undefined ? "self" : undefined;
      await registration[process.drainedBy === undefined ? "resume" : "drain"]({ timeout: "30s" });
    } else if (action === "operate") {
      if (process !== holder && process.drainedBy !== "operator") return;
      process.drainedBy = process === holder ? "operator" : undefined;
      assert.equal(await operator[process === holder ? "drain" : "resume"](registration, { timeout: "30s" }), "done");
    } else if (action === "check") process.check.isPassing = !process.check.isPassing;
    else await registration.update({ weight: registration.weight + 1 });
  }

  /** A process that holds the key keeps it. Otherwise any that wants it gets it, unless a status key may reserve it. */
  async function isSettled(): Promise<boolean> {
    const stored = (await admin.kv.get(key))?.value;
    const wanting = [...live].filter(wantsKey);
    const owner = wanting.find(({ registration }) => registration.registrationId === ownerOf(stored));
    const withStatus = [...live].filter((process) => !wantsKey(process) && process.drainedBy !== "self");
    const isFree = withStatus.length === 0;
    if (owner === undefined && (stored !== undefined || (isFree && wanting.length > 0))) return false;
    if (holder !== undefined && wanting.includes(holder)) assert.equal(owner, holder, "the holder lost its key");
    if (owner !== undefined && JSON.parse(stored!).Instance.weight !== owner.registration.weight) return false;
    const expected = (process: Process) => (process === owner ? "registered" : stateWithoutKey(process));
    if ([...live].some((process) => process.registration.state !== expected(process))) return false;
    const keys = await admin.kv.count({ prefix: `services/${service}/` });
    if (keys !== withStatus.length + (owner === undefined ? 0 : 1)) return false;
    holder = owner;
    return true;
  }

  try {
    for (const [action, index] of [["start", 0], ["start", 0], ...steps] as const) {
      if (action === "start" || live.size === 0) holder = await start();
      else await act(action, [...live][index % live.size]!);
      await waitFor(`the processes agree after ${action}`, isSettled);
    }
    const last = await admin.kv.put(key, JSON.stringify({ Instance: { id: "last" } }));
    const writers = new Set<string | undefined>();
    let previous: string | undefined;
    for await (const { events } of admin.watch(key, { startRevision: revision })) {
      for (const event of events.filter(({ modRevision }) => modRevision <= last.revision)) {
        const writer = event.type === "put" ? ownerOf(event.kv.value) : undefined;
        const isTakeover = writer !== undefined && previous !== undefined && writer !== previous;
        assert(!(isTakeover && writers.has(writer)), "only its first write takes the key from another process");
        assert(event.modRevision <= (ended.get(writer ?? "") ?? last.revision), "an ended registration wrote");
        writers.add(writer);
        previous = writer;
      }
      if (writers.has("last")) break;
    }
  } finally {
    await Promise.all(started.map((process) => process[Symbol.asyncDispose]()));
  }
}

eachTarget((world) => {
  test("one of the processes that want an ID holds its key, and they never fight over it", async () => {
    const steps = fc.array(fc.tuple(fc.constantFrom(...actions), fc.nat(2)), { minLength: 4, maxLength: 10 });
    const property = fc.property(steps, (history) => runHistory(world, history));
    await fc.assert(property, { numRuns: 25, endOnFailure: true });
  });

  for (const cause of ["an operator's drain", "a failed health check"] as const) {
    test(`a holder keeps its ID through ${cause}, until it deregisters`, async () => {
      const [admin, service] = [await world.connect(), `${world.prefix()}s`];
      const operator = new Registry(admin);
      let isPassing = true;
      const register = async (address: string, run: () => boolean) => {
        const check = { run, interval: 20, failureThreshold: 1 };
        const registration = await new Registry(await world.connect()).register({ service, id: "one", address, check });
        return registration.on("state", () => undefined);
      };
      await using replaced = await register("host:1", () => true);
      await using holder = await register("host:2", () => isPassing);
      await waitFor("the first process is replaced", () => replaced.state === "replaced");
      const withdraw = async (isWithdrawn: boolean): Promise<void> => {
        if (cause === "a failed health check") isPassing = !isWithdrawn;
        else assert.equal(await operator[isWithdrawn ? "drain" : "resume"](holder, { timeout: "30s" }), "done");
        const isDone = async () => ownerOf((await admin.kv.get(holder.key))?.value) !== holder.registrationId;
        await waitFor("the key follows", async () => replaced.state !== "replaced" || (await isDone()) === isWithdrawn);
        assert.equal(replaced.state, "replaced");
      };
      for (const isWithdrawn of [true, false, true, false, true]) await withdraw(isWithdrawn);
      await holder.close();
      await waitFor("the first process registers again", () => replaced.state === "registered");
    });
  }
});

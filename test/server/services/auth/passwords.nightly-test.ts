// Tests the fairness of the bcrypt queue during a brute-force attack.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { Passwords } from "../../../../server/services/auth/passwords.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";
import { waitFor } from "../../../support/wait.ts";

interface Here {
  readonly passwords: Passwords;
  /** The jobs' names in completion order. */
  readonly answered: string[];
  ask(name: string, address: string, user: string, password: string, passwordHash?: string): Promise<boolean>;
  [Symbol.asyncDispose](): Promise<void>;
}

function open(): Here {
  const passwords = new Passwords({ clock: systemClock, cost: 4, timeoutMs: 60_000 });
  const answered: string[] = [];
  const { signal } = new AbortController();
  return {
    passwords,
    answered,
    async ask(name, address, user, password, passwordHash) {
      const isRight = await passwords.verify(user, password, passwordHash, { peer: `${address}:4000`, signal });
      answered.push(name);
      return isRight;
    },
    [Symbol.asyncDispose]: () => passwords.close(),
  };
}

const { signal } = new AbortController();

test("a brute-force attack delays neither other addresses nor other users", async () => {
  await using here = open();
  const caller = { peer: "10.0.0.1:1", signal };
  const passwordHash = await here.passwords.hash("alice", "right", caller);
  const guesses = Array.from({ length: 900 }, (_, index) =>
    here.ask("guess", "10.0.0.1", "root", `guess ${index}`, passwordHash),
  );
  const neighbour = here.ask("neighbour", "10.0.0.1", "alice", "right", passwordHash);
  const stranger = here.ask("stranger", "10.0.0.2", "root", "right", passwordHash);
  assert.deepEqual(await Promise.all([neighbour, stranger]), [true, true]);
  assert.ok(here.answered.length <= 6, `${here.answered.length} were answered before both`);
  assert.ok((await Promise.all(guesses)).every((isRight) => !isRight));
});

const connection = { clientCertificate: { commonName: "staging" } } as never;
const flooders = {
  "a few connections": (index: number) => ({ peer: `10.0.0.1:${index % 10}`, signal }),
  "one certificate": (index: number) => ({ peer: `10.0.0.1:${index}`, connection, signal }),
};
for (const [source, callerOf] of Object.entries(flooders)) {
  test(`guesses under many names from ${source} do not delay others of the same address`, async () => {
    await using here = open();
    let answeredCount = 0;
    const guesses = Array.from({ length: 30 }, (_, index) =>
      here.passwords.verify(`user${index}`, "guess", undefined, callerOf(index)).then(() => answeredCount++),
    );
    await here.ask("neighbour", "10.0.0.1", "alice", "wrong");
    assert.equal(answeredCount, 1);
    await Promise.all(guesses);
  });
}

test("a full queue rejects a job of the busiest address", async () => {
  await using here = open();
  const passwordHash = await here.passwords.hash("alice", "right", { peer: "10.0.0.1:1", signal });
  const guesses = Array.from({ length: 1200 }, (_, index) =>
    here.ask("guess", "10.0.0.1", "alice", `guess ${index}`, passwordHash),
  );
  const results = Promise.allSettled(guesses);
  assert.equal(await here.ask("stranger", "10.0.0.2", "alice", "right", passwordHash), true);
  const refused = (await results).filter(({ status }) => status === "rejected").length;
  assert.ok(refused >= 199 && refused <= 201, `${refused} were refused`);
});

test("identical logins are coalesced, but not across unknown users", async () => {
  await using here = open();
  const passwordHash = await here.passwords.hash("alice", "right", { peer: "10.0.0.1:1", signal });
  const first = here.ask("first", "10.0.0.1", "bob", "wrong", passwordHash);
  const runFuzz = Array.from({ length: 5000 }, (_, index) =>
    here.ask("runFuzz", `10.0.1.${index % 200}`, "alice", "right", passwordHash),
  );
  assert.equal(await first, false);
  assert.ok((await Promise.all(runFuzz)).every((isRight) => isRight));

  const nobodys = ["carol", "dave"].map((user) => here.ask(user, "10.0.0.1", user, "wrong"));
  await Promise.race(nobodys);
  assert.deepEqual(here.answered.slice(-1), ["carol"]);
  await Promise.all(nobodys);
});

test("a job is dropped when all its callers have cancelled", async () => {
  await using here = open();
  const leaving = new AbortController();
  const busy = here.ask("busy", "10.0.0.1", "alice", "wrong");
  const gone = here.passwords.verify("bob", "wrong", undefined, { peer: "10.0.0.1:1", signal: leaving.signal });
  const left = here.passwords.verify("carol", "wrong", undefined, { peer: "10.0.0.1:1", signal: leaving.signal });
  const stays = here.ask("stays", "10.0.0.1", "carol", "wrong");
  leaving.abort();
  await Promise.all([gone, left].map((cancelled) => assert.rejects(cancelled, { code: "timed-out" })));
  assert.deepEqual(await Promise.all([busy, stays]), [false, false]);
});

test("the thread stops when it is idle, and starts again for the next password", async (t) => {
  const clock = new VirtualClock();
  const passwords = new Passwords({ clock, cost: 4, timeoutMs: 60_000 });
  t.after(() => passwords.close());
  const caller = { peer: "10.0.0.1:1", signal };
  const started = once(process, "worker");
  const passwordHash = await passwords.hash("alice", "right", caller);
  const [worker] = await started;
  let hasExited = false;
  worker.once("exit", () => (hasExited = true));
  await clock.advance(5000);
  const verified = passwords.verify("alice", "right", passwordHash, caller);
  await waitFor("the idle thread has exited", () => hasExited);
  assert.equal(await verified, true);
});

test("overlapping jobs use further threads up to the limit, and each gets its own result", async (t) => {
  const passwords = new Passwords({ clock: new VirtualClock(), cost: 4, timeoutMs: 60_000, maxThreads: 3 });
  let threads = 0;
  const count = () => threads++;
  process.on("worker", count);
  t.after(() => process.off("worker", count));
  const caller = { peer: "10.0.0.1:1", signal };
  const passwordHash = await passwords.hash("alice", "right", caller);
  assert.equal(await passwords.verify("alice", "right", passwordHash, caller), true);
  assert.equal(threads, 1);
  const expected = Array.from({ length: 40 }, (_, index) => index % 3 === 0);
  const verify = (isRight: boolean, index: number) =>
    passwords.verify(`user ${index}`, isRight ? "right" : "no", passwordHash, caller);
  assert.deepEqual(await Promise.all(expected.map(verify)), expected);
  assert.equal(threads, 3);
  const interrupted = expected.map(verify).map((job) => assert.rejects(job, { code: "stopped" }));
  await Promise.all([passwords.close(), ...interrupted]);
});

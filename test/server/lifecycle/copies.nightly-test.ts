// Copies of a cluster's machines run at other addresses, as in a restore drill. They must never affect the originals,
// and a real replacement must never be mistaken for a copy.
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { describe, test } from "node:test";
import { Autopilot } from "../../../server/core/replica/membership/autopilot.ts";
import { PeerLink } from "../../../server/peers/peer-link.ts";
import { isLongRun } from "../../support/iterations.ts";
import { waitFor } from "../../support/wait.ts";
import { electionTimeoutMs, type Kind, kinds, type Machine, Machines } from "./machines.ts";

const copyLine = /this process is a copy.* on this machine: (.*)/;

/** The leaders' latest measurement for each member ID, which tells when a replacement would have been possible. */
const unreachableMs = new Map<bigint, number>();
const measure = Autopilot.prototype.unreachableMs;
Autopilot.prototype.unreachableMs = function (id) {
  const result = measure.call(this, id);
  unreachableMs.set(id, result);
  return result;
};

/** Stops an original for as long as a replacement needs, and for two more of its requests. */
async function stopForLong(cluster: Machines, original: Machine): Promise<void> {
  const { memberId } = original.member!;
  await original.stop();
  const isRemoved = async () => (await cluster.leader()).member!.replica.machine.members.wasRemoved(memberId);
  const isLate = () => (unreachableMs.get(memberId) ?? 0) >= 3 * electionTimeoutMs + 2000;
  await waitFor("the original could be replaced", async () => isLate() || (await isRemoved()));
  unreachableMs.delete(memberId);
  assert(!(await isRemoved()), `${original.name} was removed`);
}

const states = ["intact", "wiped", "corrupt", "wiped, with a token"] as const;

interface Variant {
  readonly state: (typeof states)[number];
  readonly hasNewUrls: boolean;
}

const variants: Variant[] = states.flatMap((state) => [true, false].map((hasNewUrls) => ({ state, hasNewUrls })));
const describeVariant = ({ state, hasNewUrls }: Variant): string => `${state}, ${hasNewUrls ? "new" : "same"} URLs`;
const isAdditional = ({ state, hasNewUrls }: Variant): boolean => state === "wiped, with a token" && hasNewUrls;
const hasData = ({ state }: Variant): boolean => state === "intact" || state === "corrupt";
/** With intact data, only a member with managed certificates and a new address asks to be replaced. */
const asks = (kind: Kind, { state, hasNewUrls }: Variant): boolean =>
  state !== "intact" || (kind === "init" && hasNewUrls);

async function copyAs(cluster: Machines, original: Machine, { state, hasNewUrls }: Variant): Promise<Machine> {
  const copy = await cluster.copy(original);
  if (hasNewUrls) copy.advertiseOwnUrls();
  if (state === "corrupt") await copy.quarantine();
  else if (state !== "intact") copy.wipe();
  if (state === "wiped, with a token") copy.flags = await cluster.tokenFlags();
  return copy;
}

/** Copies a follower during its restart. */
async function copyFollower(cluster: Machines, variant: Variant) {
  const original = await cluster.follower();
  await original.stop();
  const copy = await copyAs(cluster, original, variant);
  await original.start();
  return { original, copy };
}

/** If the leader's probe times out, a corrupt copy with new URLs is rejected and exits. A supervisor would restart it. */
async function untilRecognized(copy: Machine): Promise<void> {
  const rejection = /FAILED.*its registered peer URLs are/;
  const keepsRunning = async () => {
    await copy.untilLog(new RegExp(`${copyLine.source}|${rejection.source}`));
    const isRejected = rejection.test(copy.log);
    if (isRejected) void copy.start();
    return !isRejected;
  };
  await waitFor("the copy is recognized", keepsRunning, 120_000);
  await copy.untilLog(copyLine);
}

/** Copies every machine in each variant, and restarts the originals in turn. */
async function drill(kind: Kind, chosen: readonly Variant[]): Promise<void> {
  await using cluster = new Machines(kind);
  await cluster.start();
  const { originals } = cluster;
  const ids = originals.map(({ member }) => member!.memberId);
  const copies: { readonly original: Machine; readonly variant: Variant; readonly copy: Machine }[] = [];
  for (const original of originals) {
    await original.stop();
    for (const variant of chosen) copies.push({ original, variant, copy: await copyAs(cluster, original, variant) });
    await original.start();
  }
  // This learner takes the only place, so that a copy with a token has to wait too.
  const learnerUrl = `${kind === "init" ? "https" : "http"}://127.0.0.1:1`;
  if (chosen.some(isAdditional))
    await originals[0]!.cli("member", "add", "x", "--learner", `--peer-urls=${learnerUrl}`);
  for (const { copy } of copies) void copy.start();
  for (const { copy, variant } of copies)
    await (asks(kind, variant) ? untilRecognized(copy) : copy.untilLog(/connected to peer/));

  // The leader is among them, and changes.
  for (const [index, original] of originals.entries()) {
    const own = copies.filter((each) => each.original === original);
    // These start again while their original is down, the last ones after a wipe. Only their files tell what they are.
    const isRestarted = index > 0;
    if (isRestarted) await Promise.all(own.map(({ copy }) => copy.stop()));
    const stopping = stopForLong(cluster, original);
    for (const { copy, variant } of isRestarted ? own : []) {
      if (index === 2 && hasData(variant) && asks(kind, variant)) copy.wipe();
      void copy.start();
    }
    await stopping;
    await original.start();
    assert.equal(original.member?.memberId, ids[index], original.log);
  }
  const { members, settings } = (await cluster.leader()).member!.replica.machine;
  const started = members.list().filter(({ peerUrls }) => !peerUrls.includes(learnerUrl));
  assert.deepEqual(new Set(started.map(({ id }) => id)), new Set(ids), "the members have changed");
  assert.equal(settings.get("membership/repairs"), undefined, "a repair was granted");
  for (const original of originals) {
    assert.equal(original.hasCaKeys, kind === "init");
    assert.doesNotMatch(original.log, copyLine);
  }
  await Promise.all(copies.map(({ copy }) => copy.stop()));
  await originals[0]!.cli("put", "key", "value");
}

describe("copies replace no original in a rolling restart", { concurrency: 3 }, () => {
  for (const kind of kinds) {
    if (!isLongRun) test(`${kind}: all variants`, () => drill(kind, variants));
    else for (const variant of variants) test(`${kind}: ${describeVariant(variant)}`, () => drill(kind, [variant]));
  }
});

test("a copy does not disarm the CORRUPT alarm of its original", async () => {
  await using cluster = new Machines("static");
  await cluster.start();
  const { original, copy } = await copyFollower(cluster, { state: "corrupt", hasNewUrls: false });
  const alarm = { memberId: original.member!.memberId, type: "corrupt" } as const;
  const { replica } = (await cluster.leader()).member!;
  await replica.proposeInternal({ kind: "alarm", isRaised: true, alarm }, "");
  void copy.start();
  await copy.untilLog(copyLine);
  await stopForLong(cluster, original);
  assert(replica.machine.alarms.has(alarm));
});

test("doctor does not advise registering the address of a copy while its original is down", async () => {
  await using cluster = new Machines("init");
  await cluster.start();
  const { original, copy } = await copyFollower(cluster, { state: "intact", hasNewUrls: true });
  const leader = await cluster.leader();
  const checkDoctor = async (): Promise<void> => {
    const { stdout } = await leader.run("doctor");
    assert.match(stdout.toString(), /member\.dead/);
    assert(!stdout.includes(copy.advertised.peerUrl), stdout.toString());
  };
  void copy.start();
  await copy.untilLog(copyLine);
  await stopForLong(cluster, original);
  await checkDoctor();
  await copy.stop();
  void copy.start();
  await copy.untilLog(/connected to peer.*connected to peer/s);
  await checkDoctor();
});

/** The ways in which a member asks to be replaced. */
const replacements: readonly (readonly [Kind, Variant])[] = [
  ["init", { state: "intact", hasNewUrls: true }],
  ["init", { state: "wiped, with a token", hasNewUrls: true }],
  ["join", { state: "wiped", hasNewUrls: false }],
  ["static", { state: "corrupt", hasNewUrls: false }],
];

async function untilReplaced(cluster: Machines, original: Machine, successor: Machine): Promise<void> {
  await cluster.untilVoters([...cluster.originals.filter((machine) => machine !== original), successor]);
}

/** Lets a copy that waits at another address take over the address that it advertises, once that is free. */
async function takeAddress(copy: Machine): Promise<void> {
  if (copy.listening === copy.advertised) return;
  await copy.stop();
  copy.listening = copy.advertised;
  void copy.start();
}

describe("the command in a copy's log lets it replace its stopped original", { concurrency: 3 }, () => {
  for (const [kind, variant] of replacements.filter(([, each]) => !isAdditional(each))) {
    test(`${kind}: ${describeVariant(variant)}`, async () => {
      await using cluster = new Machines(kind);
      await cluster.start();
      const { original, copy } = await copyFollower(cluster, variant);
      void copy.start();
      await copy.untilLog(copyLine);
      await original.stop();
      await takeAddress(copy);
      await copy.untilLog(copyLine);
      execSync(copyLine.exec(copy.log)![1]!);
      await untilReplaced(cluster, original, copy);
    });
  }
});

describe("a replacement is no copy", { concurrency: 3 }, () => {
  const ends = ["is stopping", "hangs", "is stopping as the leader"] as const;
  for (const [index, [kind, variant]] of replacements.entries()) {
    for (const end of isLongRun ? ends : [ends[index % ends.length]!]) {
      test(`if its original ${end}: ${kind}: ${describeVariant(variant)}`, async () => {
        await using cluster = new Machines(kind);
        await cluster.start();
        const { original, copy: successor } = await copyFollower(cluster, variant);
        const { replica, memberId } = original.member!;
        if (end.includes("leader")) await (await cluster.leader()).cli("move-leader", memberId.toString(16));
        const resumed = Promise.withResolvers<void>();
        // The leader stays connected in either case.
        if (end === "hangs") replica.health.handleProbe = () => resumed.promise as never;
        else replica.leaderTransfer.transferToBest = () => resumed.promise;
        const stopping = end === "hangs" ? undefined : original.stop();
        void successor.start();
        await successor.untilLog(/reachable recently|still connected|is a copy|joined the cluster/).finally(() => {
          if (end !== "hangs") resumed.resolve();
        });
        assert.doesNotMatch(successor.log, /is a copy|joined the cluster/);
        await (stopping ?? original.stop());
        await takeAddress(successor);
        await untilReplaced(cluster, original, successor);
      });
    }
  }
});

test("a member that answers the leader at its old address is no copy of itself", async () => {
  await using cluster = new Machines("init");
  await cluster.start();
  const mover = await cluster.follower();
  const { memberId } = mover.member!;
  await mover.stop();
  mover.advertised = (await cluster.copy(mover)).listening;
  mover.flags = [`--listen-peer-urls=${mover.listening.peerUrl},${mover.advertised.peerUrl}`];
  // It asks only until it receives a message from the leader.
  const { send } = PeerLink.prototype;
  PeerLink.prototype.send = function (messages) {
    if (messages[0]?.to !== memberId) send.call(this, messages);
  };
  void mover.start();
  await mover.untilLog(/reachable recently|is a copy/).finally(() => {
    PeerLink.prototype.send = send;
  });
  assert.doesNotMatch(mover.log, /is a copy/);
  await cluster.untilVoters(cluster.originals);
  assert.equal(mover.member!.memberId, memberId);
});

describe("a copy with a token is an additional member, and is repaired like any other", { concurrency: 2 }, () => {
  for (const kind of isLongRun ? kinds : (["init"] as const)) {
    test(kind, async () => {
      await using cluster = new Machines(kind);
      await cluster.start();
      const { copy } = await copyFollower(cluster, { state: "wiped", hasNewUrls: true });
      void copy.start();
      await copy.untilLog(copyLine);
      await copy.stop();
      copy.flags = await cluster.tokenFlags();
      await copy.start();
      await cluster.untilVoters([...cluster.originals, copy]);
      await copy.stop();
      await copy.quarantine();
      void copy.start();
      await copy.untilLog(/set the corrupt data aside|is a copy/);
      assert.doesNotMatch(copy.log, /is a copy/);
      await cluster.untilVoters([...cluster.originals, copy]);
    });
  }
});

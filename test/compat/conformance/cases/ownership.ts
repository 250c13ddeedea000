// The Lock and Election services, with sequential clients.
import { bytes, type Group, type Step } from "../case.ts";
import { all, call, del, grant, leases, put, receive, rev, revoke, send } from "../steps.ts";

const lock = (name: string, lease?: bigint, more: { readonly deadlineMs?: number } = {}): Step =>
  call("Lock/Lock", { name: bytes(name), ...(lease === undefined ? {} : { lease }) }, more);
const unlock = (key: string): Step => call("Lock/Unlock", { key });
const campaign = (name: string, lease: bigint, value: string): Step =>
  call("Election/Campaign", { name: bytes(name), lease, value });
const leaderOf = (name: string): Step => call("Election/Leader", { name: bytes(name) });
/** The leader key that Campaign returns for lease 100. */
const leaderAt = (revision: number): object => ({ name: bytes("e"), key: "e/64", rev: rev(revision), lease: 100n });
const proclaim = (leader: object, value: string): Step => call("Election/Proclaim", { leader, value });
const resign = (leader: object): Step => call("Election/Resign", { leader });

/** A request that a busy server reads only after its deadline writes no key, which would change the revisions. */
const waiterDeadline = { deadlineMs: 2000 };
/** The server deletes a canceled waiter's key asynchronously, after the holder's and the waiter's puts. */
const untilLeft: Step = { kind: "until-revision", offset: 3 };

export const ownership: Group = {
  name: "ownership",
  cases: [
    {
      name: "a lock is taken, given back and taken by the next",
      setup: [grant(60n, 100n), grant(60n, 101n)],
      steps: [lock("a", 100n), unlock("a/64"), lock("a", 101n), lock("b", 100n), unlock("a/65"), unlock("b/64")],
    },
    {
      name: "a lock that others hold is waited for as long as the client likes",
      setup: [grant(60n, 100n), grant(60n, 101n), lock("a", 100n)],
      steps: [lock("a", 101n, waiterDeadline), untilLeft, unlock("a/64")],
    },
    {
      name: "any key below the name that was there before is waited for",
      setup: [grant(60n, 100n), put("a/b/c", "")],
      steps: [lock("a", 100n, waiterDeadline), untilLeft, del("a/b/c"), lock("a", 100n)],
    },
    {
      name: "locks under leases that are not there, and without a name",
      setup: [grant(60n, 100n)],
      steps: [lock("a", 4242n), lock("a", -1n), lock("", 100n)],
    },
    {
      name: "a lock goes with its lease",
      setup: [grant(60n, 100n), grant(60n, 101n)],
      steps: [lock("a", 100n), revoke(100n), lock("a", 101n), leases()],
    },
    {
      name: "unlocking what is not locked",
      steps: [unlock("nothing"), unlock("")],
    },
    {
      name: "a leader proclaims and resigns",
      setup: [grant(60n, 100n), grant(60n, 101n)],
      steps: [
        leaderOf("e"),
        campaign("e", 100n, "one"),
        leaderOf("e"),
        proclaim(leaderAt(1), "two"),
        leaderOf("e"),
        proclaim(leaderAt(2), "of an earlier time"),
        resign(leaderAt(2)),
        resign(leaderAt(1)),
        leaderOf("e"),
        resign(leaderAt(1)),
        proclaim(leaderAt(1), "too late"),
        campaign("e", 101n, "three"),
        leaderOf("e"),
      ],
    },
    {
      name: "a campaign against a leader, and under a lease that is not there",
      setup: [grant(60n, 100n), grant(60n, 101n), campaign("e", 100n, "one")],
      steps: [
        call("Election/Campaign", { name: bytes("e"), lease: 101n, value: "two" }, waiterDeadline),
        untilLeft,
        campaign("f", 4242n, "x"),
        leaderOf("e"),
      ],
    },
    {
      name: "requests without a leader in them",
      steps: [call("Election/Proclaim", { value: "x" }), call("Election/Resign"), proclaim({}, "x"), resign({})],
    },
    {
      name: "a leader is followed",
      setup: [grant(60n, 100n), grant(60n, 101n), campaign("e", 100n, "one")],
      steps: [
        { kind: "open", stream: "o", method: "Election/Observe" },
        send("o", { name: bytes("e") }),
        { kind: "half-close", stream: "o" },
        receive(1, "o"),
        proclaim(leaderAt(1), "two"),
        receive(1, "o"),
        resign(leaderAt(1)),
        campaign("e", 101n, "three"),
        receive(1, "o"),
      ],
    },
    {
      name: "a second call under the same lease",
      setup: [grant(60n, 100n)],
      steps: [
        lock("a", 100n),
        lock("a", 100n),
        campaign("e", 100n, "one"),
        campaign("e", 100n, "two"),
        leaderOf("e"),
        all({ keysOnly: true }),
      ],
    },
  ],
};

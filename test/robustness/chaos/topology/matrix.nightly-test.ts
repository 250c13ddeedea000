// Two rows of the topology matrix, with limits that a busy machine meets. `npm run chaos -- matrix` checks the real ones.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { requires } from "../../../support/requirements.ts";
import type { Limits, ViolationKind } from "./checker.ts";
import { topologyFaults } from "./faults.ts";
import { runMatrix } from "./matrix.ts";
import { topologies } from "./topologies.ts";

/** A client that stays on a hung member exceeds these too, because the member hangs until the application has recovered. */
const limits: Limits = { maxUnreportedAgeMs: 15_000, maxRecoveryMs: 45_000, maxRoundMs: 15_000 };
/** A busy machine can delay keepalives beyond the session's TTL, which also deregisters instances. */
const dependOnSpeed: readonly ViolationKind[] = ["lost session", "failed call"];

const rows = [
  { name: "nginx", security: "secure", faultNames: ["member-hung"] },
  { name: "namespace", security: "plain", faultNames: ["proxy-killed"] },
] as const;

describe("the topology matrix", { concurrency: true }, () => {
  for (const { name, security, faultNames } of rows) {
    const requirement = name === "nginx" ? requires("nginx") : {};
    test(
      `the application is safe, honest and recovers: ${name}, ${security}, ${faultNames.join(", ")}`,
      requirement,
      async () => {
        const topology = topologies.find((candidate) => candidate.name === name)!;
        const faults = faultNames.map((faultName) => topologyFaults.find((fault) => fault.name === faultName)!);
        const [result] = await runMatrix({
          rows: [{ topology, security }],
          faults,
          limits,
          burstPuts: 0,
          concurrency: 1,
        });
        const { verdict } = result!;
        if (verdict instanceof Error) throw verdict;
        assert.deepEqual(
          verdict.violations.filter(({ kind }) => !dependOnSpeed.includes(kind)),
          [],
        );
        assert.deepEqual([...verdict.recoveryMs.keys()].sort(), [...faultNames].sort());
      },
    );
  }
});

// Mutants of joining, promotion and replacement. The simulator's join scenario kills them.
import type { Mutant } from "./mutant.ts";

const joiner = "server/lifecycle/bootstrap/join.ts";
const handler = "server/core/replica/membership/join-handler.ts";
const autopilot = "server/core/replica/membership/autopilot.ts";

export const membershipMutants: readonly Mutant[] = [
  {
    name: "join/founder-bootstraps-again",
    description: "A wiped founder ignores its rejoin file.",
    file: "server/lifecycle/start-plan.ts",
    line: "if (!flags.hasJoin && !knowsCluster)",
    broken: "if (!flags.hasJoin)",
  },
  {
    name: "join/silence-taken-for-new-cluster",
    description: "A wiped initial member bootstraps when no other member responds.",
    file: joiner,
    line: "if (missing.length > 0)",
    broken: "if (missing.length < 0)",
  },
  {
    name: "join/founder-unprotected",
    description: "The founder adds a member before its rejoin file is durable.",
    file: "server/lifecycle/membership.ts",
    line: "if (isFounder && rejoinFile !== undefined)",
    broken: "if (false)",
  },
  {
    name: "join/promoted-before-catch-up",
    description: "A joining learner is promoted as soon as it is added.",
    file: autopilot,
    line: 'if (name === "" || !caughtUp.includes(id) || !isConnected(id))',
    broken: "if (false)",
  },
  {
    name: "join/manual-learner-promoted",
    description: "A learner from `member add --learner` is promoted automatically.",
    file: autopilot,
    line: "if (!isLearner || settings.get(joinerSetting(id)) === undefined)",
    broken: "if (!isLearner)",
  },
  {
    name: "join/removed-below-size",
    description: "Automatic removal leaves fewer voters than the configured size.",
    file: autopilot,
    line: "this.#voters().length > (configuredSize(settings)",
    broken: "this.#voters().length >= (configuredSize(settings)",
  },
  {
    name: "join/running-member-replaced",
    description: "A joining member replaces a member that is still reachable.",
    file: handler,
    line: "return autopilot.unreachableMs(id) >= unreachableTimeouts[purpose] * electionTimeoutMs;",
    broken: 'return purpose === "replace" || autopilot.unreachableMs(id) >= 30 * electionTimeoutMs;',
  },
  {
    name: "join/credential-not-inherited",
    description: "A crash after the removal of a wiped member leaves it without a valid credential.",
    file: handler,
    line: "if (digest !== undefined)",
    broken: "if (false)",
  },
  {
    name: "join/no-credential-required",
    description: "A cluster with TLS admits a member without a credential.",
    file: handler,
    line: "if (!hasTls && !replica.machine.auth.isEnabled)",
    broken: "if (!replica.machine.auth.isEnabled)",
  },
  {
    name: "join/credential-unbound",
    description: "A rejoin credential is valid for any peer URL.",
    file: "server/core/state/cluster/member-id.ts",
    line: "[credential, [...peerUrls].sort()]",
    broken: "[credential]",
  },
];

/** The tests of copies kill these. */
export const copyMutants: readonly Mutant[] = [
  {
    name: "copies/declaration-ignored",
    description: "A copy replaces its original as soon as that stops responding.",
    file: handler,
    line: "const isCopy = request.isCopy || ",
    broken: "const isCopy = ",
  },
  {
    name: "copies/answers-for-its-original",
    description: "A member that the leader still reaches at its old address is taken for a copy of itself.",
    file: "server/lifecycle/new-address.ts",
    line: "const unmark = core.replica.health.markLeaving();",
    broken: "const unmark = () => {};",
  },
];

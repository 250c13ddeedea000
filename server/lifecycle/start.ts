// Carries out the result of `planStart`, until the member has an identity and data that it may open. The server and the
// simulator both use it.
import { type FetchCluster, findAddedMember, wasAddedManually } from "./bootstrap/added-member.ts";
import { RestoreRequired } from "./bootstrap/initial-snapshot.ts";
import { findRecord, type JoinOptions, joinCluster, joinUnlessNew } from "./bootstrap/join.ts";
import { type RepairOptions, repair } from "./bootstrap/repair.ts";
import { createIdentity, type Identity, loadIdentity, StartError } from "./datadir/identity.ts";
import { resumeSetAside } from "./datadir/set-aside.ts";
import { damageOf, refusalError } from "./refusals.ts";
import { type FoundFiles, readStartFiles, type StartInputs, startFlagsOf } from "./start-inputs.ts";
import { type JoinRoute, planStart, type Refusal } from "./start-plan.ts";

/** How a starting member reaches the others. */
export interface StartNetwork
  extends Pick<JoinOptions, "send" | "listen" | "onWait" | "findBootstrapObstacle" | "sharedToken"> {
  readonly fetchCluster: FetchCluster;
  /** Resolves to whether the members of a cluster dial this one, which it records in the member directory. */
  readonly listenForFormerPeers: () => Promise<boolean>;
  /** Called before a member without data founds, restores or joins a cluster. */
  readonly beforeFirstStart?: () => Promise<void>;
}

export type CarryOutOptions = StartInputs & Pick<RepairOptions, "checkStore" | "clock" | "logger" | "signal">;

type Connected = CarryOutOptions & StartNetwork;

/**
 * Waits for the cluster for as long as necessary.
 *
 * @param connect Called once, and not for a start that is refused: it may create CAs or enroll the member.
 * @throws StartError, FeatureVersionError or RestoreRequired
 */
export async function carryOutStart<Network extends StartNetwork>(
  options: CarryOutOptions,
  connect: () => Promise<Network>,
): Promise<{ readonly identity: Identity; readonly network: Network }> {
  const { disk, dir, config, logger } = options;
  let network: Network | undefined;
  // A step that yields no identity has changed the files, so the next plan differs.
  for (;;) {
    const files = await readStartFiles(options);
    const plan = planStart(files, startFlagsOf(config));
    if (plan.kind === "refuse") refuse(plan.reason, files, options);
    if (plan.kind === "repair" && plan.cause === "interrupted") {
      await resumeSetAside(options);
      continue;
    }
    // LMDB may crash on a corrupt file, and `connect` may open it.
    if (plan.kind === "force") await options.checkStore?.();
    network ??= await connect();
    if (plan.kind === "resume" || plan.kind === "force") return { identity: loadIdentity(disk, dir, config), network };
    const connected = { ...options, ...network, logger: logger.child("bootstrap/join") };
    if (plan.kind === "repair") {
      await repair({ ...connected, logger: logger.child("bootstrap/repair") }, damageOf(plan.cause, files, options));
      continue;
    }
    await network.beforeFirstStart?.();
    const identity = await (plan.kind === "join" ? join(plan.route, files, connected) : found(plan.unless, connected));
    if (identity !== undefined) return { identity, network };
  }
}

function refuse(reason: Refusal, files: FoundFiles, options: CarryOutOptions): never {
  // The files of another version may only seem to be missing, so the error about the version comes first.
  if (files.hasIdentity && reason.startsWith("lost-")) loadIdentity(options.disk, options.dir, options.config);
  throw refusalError(reason, files, options);
}

/** Resolves to undefined if former peers have dialed the member. */
async function join(route: JoinRoute, files: FoundFiles, options: Connected): Promise<Identity | undefined> {
  const { disk, dir, config, fetchCluster } = options;
  if (route === "listen") {
    if (await options.listenForFormerPeers()) return undefined;
    throw refusalError("set-aside-without-cluster", files, options);
  }
  const record = findRecord(options);
  const isAdded =
    route === "look-up" ||
    (route === "look-up-or-ask" && (await wasAddedManually(config, fetchCluster, record?.memberId)));
  const joined = isAdded
    ? await findAddedMember(config, fetchCluster)
    : await joinCluster(options, record, { confirms: route === "ask-and-confirm" });
  return createIdentity(disk, dir, config, joined);
}

/** Founds a cluster, which is empty or has the initial snapshot. Resolves like {@link join}. */
async function found(unless: "dialed" | "unconfirmed" | undefined, options: Connected): Promise<Identity | undefined> {
  const { disk, dir, config } = options;
  if (unless === "dialed" && (await options.listenForFormerPeers())) return undefined;
  const joined = unless === "unconfirmed" ? await joinUnlessNew(options) : undefined;
  if (joined !== undefined) return createIdentity(disk, dir, config, joined);
  if (config.initialSnapshot !== undefined) throw new RestoreRequired(config.initialSnapshot);
  // `joinUnlessNew` has waited until there was no obstacle.
  const obstacle = unless === "unconfirmed" ? undefined : await options.findBootstrapObstacle?.();
  if (obstacle !== undefined) throw new StartError(`failed to bootstrap a cluster: ${obstacle}`);
  return createIdentity(disk, dir, config, undefined);
}

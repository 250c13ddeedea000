// The certificates of a member that has a PKI directory: obtains them at the first start, renews them, enrolls other
// members, and deletes them when the member is removed. See DESIGN.md.

import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { shellQuote } from "../../lib/text/shell-quote.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { expiryMsOf } from "../../proto/renewable-certificate.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import { putSetting } from "../core/replica/membership/records.ts";
import type { Replica } from "../core/replica/replica.ts";
import type { MemberTable } from "../core/state/cluster/member-table.ts";
import { recoverySetting } from "../core/state/cluster/settings-table.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import type { PeerProtocol } from "../peers/peer-listener.ts";
import { certificateNames } from "../transport/tls/certificate.ts";
import { type RotationState, rotationStateOf } from "./ca-rotation.ts";
import { type EnrollmentOptions, enroll, fetchCaKeys, isCaHeldElsewhere } from "./enrollment-client.ts";
import { enrollmentProtocol } from "./enrollment-protocol.ts";
import { EnrollmentServer } from "./enrollment-server.ts";
import { findFormerPeers } from "./former-peers.ts";
import { initializeCluster } from "./initialize-cluster.ts";
import {
  type JoinToken,
  parseEnrolledName,
  parseJoinToken,
  sharedTokenOf,
  type TokenAuthority,
  type TokenScope,
} from "./join-token.ts";
import {
  caHashOf,
  hostsOfUrls,
  type Issued,
  isNotYetValid,
  type MemberHosts,
  PkiDir,
  withLoopbackSources,
  writePrivateFile,
} from "./pki-dir.ts";
import { caDirOf, caFileOf, caNames, endpointsFileOf } from "./pki-paths.ts";
import { recoveryKeyIdOf } from "./recovery.ts";
import { endRetirement, retireDir, settleRetirement } from "./retire.ts";
import { onRevocationsChanged } from "./revocation.ts";
import { copySharedCas } from "./shared-cas.ts";
import { createSidecarUser } from "./sidecar-user.ts";
import { type DataDirState, type PkiSettings, PkiSetupError, planCas } from "./start-policy.ts";

/** Interval of the check whether a certificate is due. It compares wall clock times, so it survives a suspend. */
export const renewalCheckIntervalMs = 60_000;
const endpointsIntervalMs = 1000;
const sidecarUserRetryMs = 5000;
/** An enrolled certificate is reused only if it lasts long enough to finish joining. */
const minRemainingMs = 3600_000;

const upgradeWarning =
  "securing the existing data with mutual TLS and RBAC; existing clients need an https endpoint and a certificate " +
  "from `quorate app create`";

export interface ManagedPkiOptions {
  readonly settings: PkiSettings;
  readonly join: { readonly urls: readonly string[]; readonly token?: string | undefined } | undefined;
  readonly listenPeerUrls: readonly string[];
  readonly advertisedPeerUrls: readonly string[];
  /** The URLs of every listener that uses the server certificate. */
  readonly listenClientUrls: readonly string[];
  readonly advertisedClientUrls: readonly string[];
  readonly checksPeerAddresses: boolean;
  readonly electionTimeoutMs: number;
  /** How long to listen for the members of an existing cluster before creating CAs. Undefined if there can be none. */
  readonly formerPeersWaitMs: number | undefined;
  /** Returns the IDs in the rejoin file, in hexadecimal, or undefined if there is none. Throws if it is unreadable. */
  readonly readRejoinRecord: () => { readonly clusterId: string; readonly memberId: string } | undefined;
  /** How to add a removed member again, for error messages. */
  readonly recoveryAdvice: string;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Pick<PrometheusMetrics, "beforeScrape" | "counter" | "gauge">;
}

interface MemberIds {
  readonly clusterId: bigint;
  readonly memberId: bigint;
}

export class ManagedPki {
  readonly #options: ManagedPkiOptions;
  readonly #dir: PkiDir;
  readonly #logger: StructuredLogger;
  readonly #closed = new AbortController();
  readonly #tasks: Promise<void>[] = [];
  /** Undefined until the member has started; until then the certificates name only the configured hosts. */
  #replica: Replica | undefined;
  #recordedEndpoints = "";
  #hasNewCas = false;
  /** The peer CAs that were trusted at startup. Connections verified with them may be open even after a rotation. */
  #trustedAtStart = "";
  #renewal: Promise<unknown> | undefined;
  #isRetiring = false;

  constructor(options: ManagedPkiOptions) {
    this.#options = options;
    this.#dir = new PkiDir(options.settings.dir);
    this.#logger = options.logger;
  }

  /** Stops the background tasks, and waits for a deletion of the keys that has begun. */
  async close(): Promise<void> {
    this.#closed.abort();
    await Promise.all([...this.#tasks, this.#renewal]);
  }

  /** Whether this start has created the CAs. No existing member can then complete a handshake with this one. */
  get hasNewCas(): boolean {
    return this.#hasNewCas;
  }

  get dir(): PkiDir {
    return this.#dir;
  }

  /** Reads the files each time, so that a step of a rotation takes effect at once. */
  readonly tokenAuthority = (): TokenAuthority => {
    const { certificate, key } = this.#dir.authority("peer");
    const hash = caHashOf(certificate);
    const isRotating = this.#trustedHashes() !== hash || this.#trustedAtStart !== hash;
    return { hash, key, isRotating };
  };

  /** Returns undefined while the CA files are unusable, which the renewal of the member's certificates reports. */
  rotationState(): RotationState | undefined {
    try {
      return rotationStateOf(this.#dir, this.tokenAuthority().isRotating);
    } catch {
      return undefined;
    }
  }

  #trustedHashes(): string {
    return [...new Set(this.#dir.trusted("peer").map(caHashOf))].join();
  }

  /**
   * Creates, copies or enrolls for what is missing, so that the peer certificate exists afterwards.
   *
   * @throws PkiSetupError
   */
  async prepare(data: DataDirState): Promise<void> {
    const { createsCas, securesExistingData } = await planCas(this.#options.settings, data);
    await this.#obtainCertificates(data.hasData, createsCas);
    if (securesExistingData) this.#logger.log("warn", upgradeWarning);
  }

  #obtainCertificates(hasData: boolean, createsCas: boolean): Promise<void> {
    const { settings, clock, recoveryAdvice } = this.#options;
    const dir = this.#dir;
    const token = parseJoinToken(this.#options.join?.token ?? "");
    return this.#explained(async () => {
      if (await settleRetirement(dir.path)) {
        // This member was removed and has deleted the CA keys. A token in its flags must not fetch them again.
        if (hasData && !dir.canSign) {
          throw new Error(
            `this member was permanently removed from its cluster and has deleted the CA keys. ${recoveryAdvice}`,
          );
        }
        await endRetirement(dir.path);
      }
      await copySharedCas(dir, settings.sharedCaDir);
      if (createsCas) {
        if (!hasData) await this.#checkNoFormerPeers();
        await dir.createAuthorities(clock.wallMs());
        this.#hasNewCas = true;
        this.#logger.log("info", "created the peer and client CAs", { audit: "pki.create", dir: caDirOf(dir.path) });
      }
      if (!dir.canSign) return this.#enroll(token, hasData);
      const missing = caNames.map((ca) => caFileOf(dir.path, ca)).find((path) => !existsSync(path));
      if (missing !== undefined) throw new Error(`${missing} is missing. Copy it from another member or a backup`);
      // Otherwise the token would be sent to a cluster that was verified with a CA other than the token's.
      if (!hasData && token?.caHash !== undefined && !this.#trusts(token)) {
        throw new Error(
          "the CA in that directory does not match the hash in the token. To join the token's cluster, delete the " +
            "directory; if the CA was rotated, remove the token",
        );
      }
      await this.#startRenewal();
    });
  }

  /**
   * Fetches the CA keys if the member lacks them. Call it once the member is in the member list and before it starts
   * Raft, so that every voter can renew certificates and enroll members by itself. Returns whether it fetched them.
   *
   * @param peerUrls The peer URLs of the other members.
   * @throws PkiSetupError
   */
  async afterJoin(peerUrls: readonly string[]): Promise<boolean> {
    if (this.#dir.canSign) return false;
    await this.#explained(async () => {
      await fetchCaKeys(this.#enrollmentOptions(peerUrls));
      await this.#startRenewal();
    });
    return true;
  }

  /**
   * Starts to delete the keys of this removed member. Closing the member waits for that.
   *
   * @param witnessUrl The peer URL at which the removal was reported. A report without TLS could be anyone's.
   */
  retire(witnessUrl: string, identity: MemberIds, members: MemberTable): void {
    if (this.#isRetiring || !witnessUrl.startsWith("https://")) return;
    this.#isRetiring = true;
    this.#closed.abort();
    const others = members.list().filter(({ id }) => id !== identity.memberId);
    const urls = [...new Set([witnessUrl, ...others.flatMap(({ peerUrls }) => peerUrls)])];
    if (!this.#hasSuccessor(identity, members)) this.#tasks.push(this.#retire(urls));
  }

  /** Whether this is an old data directory of a member that has since rejoined under a new ID, and owns the keys now. */
  #hasSuccessor({ clusterId, memberId }: MemberIds, members: MemberTable): boolean {
    try {
      const record = this.#options.readRejoinRecord();
      if (record?.clusterId !== clusterId.toString(16)) return false;
      const id = BigInt(`0x${record.memberId}`);
      if (id === memberId || members.wasRemoved(id)) return false;
    } catch {
      // The rejoin file is unreadable, so no member can have rejoined with it.
      return false;
    }
    this.#logger.log("warn", "keeping the CA keys, because this member has rejoined with another data directory");
    return true;
  }

  async #retire(urls: readonly string[]): Promise<void> {
    const dir = this.#dir;
    const fields = { audit: "pki.delete", dir: dir.path };
    const keep = (cause: string): void => {
      const remedy = "make sure that the remaining members have them, then delete the directory";
      const message = `failed to delete the CA keys of this removed member: ${cause}; ${remedy}`;
      this.#logger.log("error", message, { ...fields, outcome: "failure" });
    };
    // A renewal in flight would write a certificate after the deletion.
    await this.#renewal;
    try {
      const isDeleted = await retireDir(dir.path, () => isCaHeldElsewhere({ dir, urls, clock: this.#options.clock }));
      const message = "deleted the CA keys and certificates of this removed member";
      // The operator is told to look for this line, and a terminal shows only warnings.
      if (isDeleted) this.#logger.log("warn", message, { ...fields, outcome: "success" });
      else keep("the other members have not confirmed that they have their own copies");
    } catch (error) {
      keep((error as Error).message);
    }
  }

  /** Returns the enrollment endpoint of the peer listener. */
  enrollment(replica: Replica, tokenScope: () => TokenScope): PeerProtocol {
    const { checksPeerAddresses: checksAddresses, clock } = this.#options;
    const server = new EnrollmentServer({
      dir: this.#dir,
      replica,
      tokenScope,
      checksAddresses,
      clock,
      logger: this.#logger,
    });
    return {
      name: enrollmentProtocol,
      // Do not respond while retiring: another removed member would see that the keys are missing and keep its own.
      serve: async (socket, verification) =>
        this.#isRetiring ? void socket.destroy() : server.serve(socket, verification),
      check: (commonName, isForJoining) => server.check(commonName, isForJoining),
    };
  }

  /** Call it before serving clients. Returns the first join token if this start has initialized the cluster. */
  async start(replica: Replica): Promise<string | undefined> {
    const { settings, clock } = this.#options;
    this.#replica = replica;
    // A revocation may cover root.pem or discovery.pem. Until they are replaced, the CLI or the sidecar is locked out.
    const stopWatching = onRevocationsChanged(replica.machine.settings, () => void this.#renew());
    this.#closed.signal.addEventListener("abort", stopWatching);
    await this.#renew();
    await this.#recordEndpoints();
    this.#repeat(endpointsIntervalMs, () => this.#recordEndpoints());
    const hasCas = this.#options.metrics.gauge("quorate_snapshot_has_cas", { pki: "managed" });
    this.#options.metrics.beforeScrape(() =>
      hasCas.set(recoveryKeyIdOf(replica.machine.settings.get(recoverySetting), this.#dir) === undefined ? 0 : 1),
    );
    await this.#dropReplacedCas(replica);
    this.#repeat(renewalCheckIntervalMs, () => this.#dropReplacedCas(replica));
    await this.#createSidecarUser(replica);
    if (settings.isInit) return initializeCluster(replica, this.tokenAuthority(), clock.wallMs());
    if (settings.sharedCaDir !== undefined) await this.#initializeWithOthers(replica);
    return undefined;
  }

  /** Retries if the leader changes. */
  async #initializeWithOthers(replica: Replica): Promise<void> {
    const { electionTimeoutMs, clock } = this.#options;
    for (;;) {
      try {
        return void (await initializeCluster(replica, undefined, clock.wallMs()));
      } catch (error) {
        if (!(error instanceof ReplicaError) || error.code.startsWith("stopped")) throw error;
        this.#logger.log("warn", "failed to enable RBAC; retrying", { error: error.code });
        await sleepUnref(clock, electionTimeoutMs, this.#closed.signal);
      }
    }
  }

  /** The token with which members that have shared CAs join; undefined for other members. */
  get sharedJoinToken(): string | undefined {
    return this.#options.settings.sharedCaDir && sharedTokenOf(this.#dir.authority("peer"));
  }

  /** Keeps replaced CAs out of later snapshots, because a restore would trust their thief again. */
  async #dropReplacedCas(replica: Replica): Promise<void> {
    const [dir, sealed] = [this.#dir, replica.machine.settings.get(recoverySetting)];
    try {
      if (sealed === undefined || !dir.hasUsableKeys || recoveryKeyIdOf(sealed, dir) !== undefined) return;
      // During a rotation, the setting may be for the CAs that other members already sign with.
      if (this.#trustedHashes().includes(",")) return;
      await putSetting(replica, { name: recoverySetting, value: undefined, expected: { value: sealed } });
    } catch (error) {
      this.#logger.log("warn", "failed to remove the replaced CAs from snapshots; retrying", { error: String(error) });
    }
  }

  /** A failure is retried in the background, because the member must start even if its sidecar cannot work. */
  async #createSidecarUser(replica: Replica): Promise<void> {
    let pending = this.#options.settings.sidecarUser;
    const attempt = async (): Promise<void> => {
      try {
        if (pending !== undefined) await createSidecarUser(replica, pending);
        pending = undefined;
      } catch (error) {
        this.#logger.log("warn", "failed to create the user of the registry sidecar; retrying", {
          error: String(error),
        });
      }
    };
    await attempt();
    if (pending !== undefined) this.#repeat(sidecarUserRetryMs, attempt);
  }

  /** Fails if former peers dial this member. That is stored, so a restart also fails while those peers are down. */
  async #checkNoFormerPeers(): Promise<void> {
    const { listenPeerUrls, advertisedPeerUrls, clock, formerPeersWaitMs: listenMs } = this.#options;
    const path = join(this.#dir.path, "former-peers");
    if (!existsSync(path)) {
      if (listenMs === undefined) return;
      const fields = { "wait-ms": listenMs };
      this.#logger.log("info", "listening for members of an existing cluster before creating the CAs", fields);
      const urls = await findFormerPeers({
        listenUrls: listenPeerUrls,
        advertisedUrls: advertisedPeerUrls,
        listenMs,
        clock,
        signal: this.#closed.signal,
      });
      if (urls.length === 0) return;
      await writePrivateFile(path, urls.join());
    }
    throw new Error(
      `members of an existing cluster (${readFileSync(path, "utf8")}) have dialed this one. To rejoin them, start with ` +
        "the --join and --token that `quorate token create` prints there, instead of `init`. To create a new cluster, " +
        `stop them or remove this member from their cluster, and delete ${path}`,
    );
  }

  #trusts({ caHash }: JoinToken): boolean {
    return this.#dir.trusted("peer").some((certificate) => caHashOf(certificate) === caHash);
  }

  async #enroll(token: JoinToken | undefined, hasData: boolean): Promise<void> {
    const { clock } = this.#options;
    if (token?.caHash === undefined) {
      throw new Error(
        `${caDirOf(this.#dir.path)} does not contain the CA keys. If they are elsewhere, set --pki-dir. ` +
          "Otherwise copy them there from another member or a backup, or " +
          "start with the --join and --token that `quorate token create` prints" +
          (hasData
            ? `. To create new CAs for a single member, run \`quorate cert create-ca ${shellQuote(this.#dir.path)}\``
            : ""),
      );
    }
    // An interrupted join continues with its certificate, because the token may have expired since.
    const own = this.#dir.leaf("peer");
    const nowMs = clock.wallMs();
    const isUsable = own !== undefined && expiryMsOf(own) - nowMs > minRemainingMs && !isNotYetValid(own, nowMs);
    // Enroll again if the certificate came from another token, because revoking a token invalidates it.
    const enrolledWith = parseEnrolledName(own && certificateNames(own).commonName)?.id ?? token.id;
    if (hasData && isUsable && enrolledWith === token.id && this.#trusts(token)) return;
    await enroll(token, this.#enrollmentOptions([]));
  }

  #enrollmentOptions(moreUrls: readonly string[]): EnrollmentOptions {
    const { advertisedPeerUrls, clock } = this.#options;
    const all = new Set([...(this.#options.join?.urls ?? []), ...moreUrls]);
    const urls = [...all].filter((url) => !advertisedPeerUrls.includes(url));
    if (urls.length === 0) throw new Error("--join lists only this member; give it the peer URL of a running member");
    const hosts = hostsOfUrls(advertisedPeerUrls);
    return { dir: this.#dir, urls, hosts, clock, logger: this.#logger, signal: this.#closed.signal };
  }

  async #startRenewal(): Promise<void> {
    this.#trustedAtStart = this.#trustedHashes();
    const error = await this.#renew();
    // A full disk must not keep a member from starting while its certificates are valid.
    const nowMs = this.#options.clock.wallMs();
    const leaves = [this.#dir.leaf("peer"), this.#dir.leaf("server")];
    const areValid = leaves.every((leaf) => leaf && expiryMsOf(leaf) > nowMs && !isNotYetValid(leaf, nowMs));
    if (error !== undefined && !areValid) throw error;
    this.#repeat(renewalCheckIntervalMs, () => this.#renew());
    // Lets the CLI find a member that waits for a long time at its first start, as after a restore. With shared CAs, the
    // file must prove that the member has served, because no `init` overrides the check for lost data.
    const isShared = this.#options.settings.sharedCaDir !== undefined;
    if (!isShared && !existsSync(endpointsFileOf(this.#dir.path))) await this.#recordEndpoints();
  }

  /** The listeners notice the new files by themselves. Returns the error, which it has logged, if it fails. */
  async #renew(): Promise<Error | undefined> {
    const { settings, clock, metrics } = this.#options;
    const renewals = metrics.counter("quorate_certificate_renewals_total");
    const failures = metrics.counter("quorate_certificate_renewal_failures_total");
    if (this.#isRetiring) return undefined;
    try {
      const onIssued = (issued: Issued): void => {
        renewals.add(1);
        this.#logger.log("info", "issued certificate", { audit: "pki.renew", ...issued });
      };
      const revocations = this.#replica?.machine.settings;
      const renewal = this.#dir.renew(this.#hosts(), clock.wallMs(), onIssued, settings.sidecarUser?.name, revocations);
      this.#renewal = Promise.allSettled([this.#renewal, renewal]).then(() => undefined);
      await renewal;
      return undefined;
    } catch (error) {
      failures.add(1);
      this.#logger.log("error", "failed to renew certificates", { dir: this.#dir.path, error: String(error) });
      return error as Error;
    }
  }

  #hosts(): MemberHosts {
    const { settings, advertisedPeerUrls, advertisedClientUrls, listenClientUrls } = this.#options;
    // `member update` changes the peer URLs without changing the flags.
    const listed = this.#replica?.machine.members.get(this.#replica.memberId)?.peerUrls ?? [];
    const clientUrls = [...advertisedClientUrls, ...listenClientUrls];
    return {
      peer: withLoopbackSources(hostsOfUrls([...advertisedPeerUrls, ...listed])),
      server: withLoopbackSources([...hostsOfUrls(clientUrls), ...(settings.extraHosts ?? []), "localhost"]),
    };
  }

  async #recordEndpoints(): Promise<void> {
    const replica = this.#replica;
    const others = replica?.machine.members.list().filter(({ id }) => id !== replica.memberId) ?? [];
    const urls = [this.#options.advertisedClientUrls, ...others.map(({ clientUrls }) => clientUrls)];
    const text = urls.flatMap((list) => list.find((url) => url.startsWith("https://")) ?? []).join("\n");
    if (text === this.#recordedEndpoints) return;
    // Not retried until the list changes: only the defaults of the CLI depend on the file.
    this.#recordedEndpoints = text;
    await writePrivateFile(endpointsFileOf(this.#dir.path), `${text}\n`).catch((error: unknown) =>
      this.#logger.log("warn", "failed to record the client URLs for the CLI", { error: String(error) }),
    );
  }

  #repeat(intervalMs: number, task: () => Promise<unknown>): void {
    const { signal } = this.#closed;
    const run = async (): Promise<void> => {
      for (;;) {
        await sleepUnref(this.#options.clock, intervalMs, signal);
        if (signal.aborted) return;
        await task();
      }
    };
    this.#tasks.push(run());
  }

  async #explained(work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (cause) {
      const message = `failed to set up the certificates in ${this.#dir.path}: ${(cause as Error).message}`;
      throw new PkiSetupError(message, { cause });
    }
  }
}

// One registered instance of a service. It stays registered as long as the process lives and can reach the cluster, and
// comes back by itself after an outage: the opposite of a lock, which must never do that.
import { randomUUID } from "node:crypto";
import { EventEmitter } from "node:events";
import { type Client, type Duration, toMs } from "../../sdk/index.ts";
import { registrationChannel } from "../diagnostics.ts";
import { reasonOf, WaitTimeoutError } from "../errors.ts";
import { surface } from "../internal/safe-emit.ts";
import { sleep, type WaitOptions, waitForCluster } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import type { Sessions } from "../session/session-source.ts";
import { advertisedAddress } from "./address.ts";
import {
  checkedId,
  checkedService,
  encodeEndpoint,
  type Instance,
  type InstanceOrder,
  metadataWithZone,
  readEndpoint,
  servicePrefix,
  sharedKey,
} from "./endpoint-record.ts";
import { type HealthCheck, HealthProbe } from "./health-probe.ts";
import type { Authorship, KeptKey } from "./leased-key-reconciler.ts";
import { Presence, type RemovalResult } from "./presence.ts";

export interface RegisterOptions {
  /**
   * Name of the service. Its instances are stored below `<service>/`. Names may have slashes: `user` and `user/admin` are
   * two services, and neither sees the other's instances. (Go's resolver for `user` does.)
   */
  readonly service: string;
  /**
   * Where others reach the instance: `host:port`, a host alone, or `unix:PATH`. Not what a server binds to: `0.0.0.0` leads
   * nowhere.
   */
  readonly address: string;
  /** The port, where `address` has none. */
  readonly port?: number | undefined;
  /** What others should know of it; anything that JSON can say. */
  readonly metadata?: unknown;
  /**
   * Where the instance runs, such as a data centre or an availability zone, for those who resolve with `near`. It is kept as
   * `metadata.zone`, which programs in other languages can read and write as well.
   */
  readonly zone?: string | undefined;
  /** Share of the calls, relative to the other instances'. Default 1. */
  readonly weight?: number;
  /**
   * A name for its place in the list, without slashes. Whoever registers it later takes the place over, and the earlier one is
   * `replaced`.
   *
   * Default: the place is the address, and processes may share it, such as the workers of `node:cluster` or pm2. Clients see
   * one instance with the sum of their weights, as long as one of them lives. A process that is started at the address of one
   * that crashed takes its place at once.
   */
  readonly id?: string;
  /** Asked again and again whether the instance should be used; while it should not, it is not listed. */
  readonly check?: HealthCheck;
}

/**
 * - `registering`: not listed yet, or not any more after an outage, and about to be listed again;
 * - `registered`: listed;
 * - `suspended`: listed, but the cluster does not answer; if that lasts, the server will take it off the list;
 * - `unhealthy`: taken off the list because its check failed;
 * - `drained`: taken off the list by `drain()`, or by somebody who asked for that with {@link Registry.drain};
 * - `replaced`: another process has registered the same id. Final;
 * - `failed`: refused for good, for want of a permission for instance. Final;
 * - `closed`: final.
 */
export type RegistrationState =
  | "registering"
  | "registered"
  | "suspended"
  | "unhealthy"
  | "drained"
  | "replaced"
  | "failed"
  | "closed";

export interface RegistrationEvents {
  state: [state: RegistrationState, previous: RegistrationState];
  /** Something failed and will be tried again. */
  warning: [error: unknown];
}

/** What can be changed of an instance. */
interface Content {
  readonly metadata: unknown;
  readonly weight: number;
}

/**
 * A registered instance, from {@link Registry.register}.
 *
 * It is bound to a session: when the process dies, the cluster takes it off the list within the session's TTL (plus what
 * the server allows for clocks that differ). When the session is lost although the process lives, it registers again
 * under a new one, with a higher `epoch`.
 *
 * Close it before its client, as `await using` does. A client that closes first ends the session without a farewell, and
 * those who resolve the service may show its last instance for a minute.
 */
export class Registration extends EventEmitter<RegistrationEvents> implements AsyncDisposable {
  readonly service: string;
  readonly address: string;
  readonly key: string;
  /** Drawn for this registration; stored with it. */
  readonly instanceId: string = randomUUID();
  /** Its part of the key, after the service's. */
  readonly #place: string;
  readonly #presence: Presence<Content>;
  readonly #probe: HealthProbe | undefined;
  /** When it was first written. */
  #since: Date | undefined;
  readonly #zone: string | undefined;
  #isHealthy: boolean;
  #isDrained = false;
  #reported: RegistrationState = "registering";

  /** @internal Use {@link Registry.register}. */
  constructor(client: Client, sessions: Sessions, options: RegisterOptions) {
    super();
    this.service = checkedService(options.service);
    this.address = advertisedAddress(options.address, options.port);
    this.#place = options.id === undefined ? this.address : checkedId(options.id);
    const { key, others } =
      options.id === undefined
        ? sharedKey(this.service, this.#place, this.instanceId)
        : { key: servicePrefix(this.service) + this.#place, others: [] };
    this.key = key;
    this.#zone = options.zone;
    this.#isHealthy = options.check === undefined;
    this.#presence = new Presence({
      client,
      sessions,
      key,
      others,
      content: {
        metadata: metadataWithZone(options.metadata, options.zone),
        weight: checkedWeight(options.weight),
      },
      value: (content, epoch, version) => this.#encode(content, epoch, version, "listed"),
      farewell: (epoch, version) => this.#encode({ metadata: undefined, weight: 0 }, epoch, version, "leaving"),
      authorOf: (value, epoch, version) => this.#authorOf(value, epoch, version),
      onAddressed: (value) => this.#follow(readEndpoint(value)?.instance?.ask),
      onChange: (error) => this.#report(error),
      onError: (error) => surface(() => this.emit("warning", error)),
    });
    this.#probe = options.check === undefined ? undefined : new HealthProbe(options.check, (ok) => this.#onHealth(ok));
  }

  get state(): RegistrationState {
    const { end, state } = this.#presence;
    if (end !== undefined) return end;
    if (this.#isDrained) return "drained";
    if (!this.#isHealthy) return state !== "absent" || this.#kept.hasBeenOurs ? "unhealthy" : "registering";
    return states[state];
  }

  get #kept(): KeptKey<Content> {
    return this.#presence.kept;
  }

  /** Counts how often it had to be made anew; 1 at first. */
  get epoch(): number {
    return this.#kept.epoch;
  }

  /** The session that it is registered under now. */
  get session(): Session | undefined {
    return this.#presence.session;
  }

  /** Why its check says no, as far as that has said so; `undefined` while it says yes, or where there is none. */
  get checkFailure(): unknown {
    return this.#probe?.failure;
  }

  get metadata(): unknown {
    return this.#kept.content.metadata;
  }

  get weight(): number {
    return this.#kept.content.weight;
  }

  /**
   * Changes what is said about the instance. Resolves once that is stored, or will be when the instance is listed again. What
   * is left out stays, and so does the zone. If it is refused, what was said before stays. When `timeout` is over because the
   * cluster is away, the change is still made later.
   *
   * @throws {ClosedError} after `close`.
   */
  async update(
    change: { readonly metadata?: unknown; readonly weight?: number },
    options: WaitOptions = {},
  ): Promise<void> {
    const changed: Partial<Content> = {
      ...(change.weight === undefined ? {} : { weight: checkedWeight(change.weight) }),
      ...("metadata" in change ? { metadata: metadataWithZone(change.metadata, this.#zone) } : {}),
    };
    await this.#waitFor(options, (signal) => this.#kept.say((content) => ({ ...content, ...changed }), signal));
  }

  /**
   * Takes the instance off the list while it goes on serving, so that nothing new comes while what has begun is
   * finished. Resolves once the store has confirmed it, or has not done so for 3 s, and `timeout` has passed, which is for
   * clients to notice and for calls to end. It never rejects: a service must be able to end while the cluster is away.
   *
   * See {@link gracefulShutdown} for all that belongs to an orderly end.
   *
   * @example
   * const { removed } = await registration.drain({ drainDelay: "2s" });
   * if (!removed) console.warn("clients may not know yet");
   */
  async drain(
    options: { readonly drainDelay?: Duration | undefined; readonly signal?: AbortSignal | undefined } = {},
  ): Promise<RemovalResult> {
    const waitMs = toMs(options.drainDelay ?? 0, "drainDelay");
    this.#isDrained = true;
    this.#presence.hide();
    this.#report(undefined);
    const result = await this.#presence.remove(options.signal, (signal) => this.#kept.unwant(signal));
    await sleep(waitMs, options.signal);
    return result;
  }

  /**
   * Puts a drained instance back on the list.
   *
   * @throws {ClosedError} after `close`.
   */
  async resume(options: WaitOptions = {}): Promise<void> {
    this.#isDrained = false;
    this.#report(undefined);
    if (this.#isHealthy) await this.#waitFor(options, (signal) => this.#kept.want(signal));
  }

  /**
   * Takes the instance off the list for good, provided that what is stored is still this registration's. Resolves once the
   * store has confirmed it, or has not done so for 3 s. It never rejects. Closing twice is fine.
   */
  async close(options: { readonly signal?: AbortSignal | undefined } = {}): Promise<RemovalResult> {
    this.#probe?.close();
    return this.#presence.close(options.signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Resolves once it is listed for the first time. */
  async start(options: WaitOptions): Promise<void> {
    this.#probe?.start();
    try {
      // With a check it is wanted as soon as that passes; here one only waits for it.
      await this.#waitFor(options, (signal) =>
        this.#isHealthy ? this.#kept.want(signal) : this.#kept.untilWritten(signal),
      );
    } catch (error) {
      await this.close();
      throw error;
    }
  }

  async #waitFor(options: WaitOptions, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const subject = `registration of ${this.service} at ${this.address}`;
    try {
      await waitForCluster(
        subject,
        options,
        () => this.#obstacle(),
        ({ signal }) => work(signal),
      );
    } catch (error) {
      if (!(error instanceof WaitTimeoutError) || this.#isHealthy) throw error;
      throw new WaitTimeoutError(
        subject,
        toMs(options.timeout!, "timeout"),
        this.#probe?.failure,
        "its check did not pass",
      );
    }
  }

  /** Why it is not as it should be yet. */
  #obstacle(): unknown {
    if (!this.#isHealthy) return new Error(`its check has not passed yet: ${reasonOf(this.#probe?.failure)}`);
    return this.#presence.trouble ?? new Error("it has not answered yet");
  }

  #encode({ metadata, weight }: Content, epoch: number, version: number, state: Instance["state"]): string {
    this.#since ??= new Date();
    const [id, place, since] = [this.instanceId, this.#place, this.#since];
    const instance = { id, epoch, version, weight, place, since, state };
    return encodeEndpoint(this.address, metadata, instance);
  }

  #authorOf(value: Uint8Array, epoch: number, version: number): Authorship {
    const instance = readEndpoint(value)?.instance;
    if (instance?.id !== this.instanceId) return "foreign";
    return instance.epoch === epoch && instance.version === version ? "this" : "earlier";
  }

  /** Somebody asks from outside, see `drain.ts`. The state tells what became of it. */
  #follow(order: InstanceOrder | undefined): void {
    if (order === undefined || this.#presence.end !== undefined) return;
    if (order === "drain") void this.drain();
    else this.resume().catch(() => undefined);
  }

  #onHealth(isHealthy: boolean): void {
    this.#isHealthy = isHealthy;
    if (this.#presence.end !== undefined || this.#isDrained) return;
    if (!isHealthy) this.#presence.hide();
    this.#report(undefined);
    // Whether it worked out shows in the state; the loop goes on trying in either case.
    (isHealthy ? this.#kept.want() : this.#kept.unwant()).catch(() => undefined);
  }

  #report(error: unknown): void {
    const { state } = this;
    const previous = this.#reported;
    if (state === previous) return;
    this.#reported = state;
    if (registrationChannel.hasSubscribers) {
      const { service, key, epoch } = this;
      registrationChannel.publish({ service, key, state, epoch, error });
    }
    surface(() => this.emit("state", state, previous));
  }
}

const states = { absent: "registering", present: "registered", suspended: "suspended" } as const;

function checkedWeight(weight = 1): number {
  if (!(weight >= 0 && Number.isFinite(weight))) {
    throw new RangeError(`weight: expected a number from 0 on, found ${weight}`);
  }
  return weight;
}

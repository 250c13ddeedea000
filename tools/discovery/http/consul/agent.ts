// Consul's agent endpoints: registration, heartbeats and maintenance mode. A registration is a persistent instance, so
// it outlives its TTL, and any registry server can take its next heartbeat.

import { createHash } from "node:crypto";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import { joinHostPort } from "../../../../lib/net/host-port.ts";
import { dialsOwnMachine } from "../../../../lib/net/loopback.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import {
  type CheckStatus,
  isAllowed,
  needsRunOn,
  type PersistentInstances,
  Registry,
  waitForCluster,
  warningWeightAnnotation,
} from "../../../../recipes/for-tools.ts";
import { isDenied } from "../../../../sdk/for-recipes.ts";
import { type Client, InvalidArgumentError, op, QuorateError } from "../../../../sdk/index.ts";
import { annotationsOf, type Instance, instanceIdOf } from "../../instance.ts";
import type { LocalHost } from "../../local-host.ts";
import type { RegistryView } from "../../registry-view.ts";
import type { BlockingQueries } from "../blocking-queries.ts";
import { type HttpRequest, isEnabled } from "../request.ts";
import { HttpError, type HttpResponse, text, unavailable } from "../response.ts";
import type { ResponseCache } from "../response-cache.ts";
import type { Route } from "../route.ts";
import { agentReadRoutes } from "./agent-reads.ts";
import type { Callers } from "./callers.ts";
import { hostCheckId, type IdScope, type Origin, originOf } from "./origin.ts";
import { checkTenancy } from "./parameters.ts";
import { RegistrationIndex } from "./registration-index.ts";
import {
  Fields,
  parseCheckRegistration,
  parseServiceDefinition,
  parseStatus,
  type ServiceDefinition,
} from "./service-definition.ts";
import { portsMetadataOf } from "./tagged-ports.ts";

export interface RegistrationOptions {
  /**
   * Where a service ID is unique. Consul has one agent per host, so clients assume `address`: the caller's host.
   * `global` is for callers behind a proxy or NAT.
   */
  readonly idScope: IdScope;
  /** Maximum number of instances registered through the Consul API, under any prefix that the caller may write. */
  readonly maxRegistrations: number;
  /** The default of `DeregisterCriticalServiceAfter`. 0 means never. */
  readonly deregisterAfterMs: number;
}

export interface ConsulAgentOptions extends RegistrationOptions {
  readonly view: RegistryView;
  readonly localHost: LocalHost;
  readonly recent: ResponseCache;
  readonly callers: Callers;
  readonly held: Pick<BlockingQueries<symbol>, "hold" | "onChanged">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/** Covers a leader election. Clients do not retry a failed registration. */
const writeTimeoutMs = 10_000;
/** How long a request waits until the view shows its own write. */
const ownWriteWaitMs = 5_000;
/** How long a request waits for an unknown ID, which may just have been registered through another server. */
const unknownIdWaitMs = 500;

/** A request, with the host that it comes from. */
interface AgentRequest extends HttpRequest {
  readonly origin: Origin;
}

export class ConsulAgent {
  readonly #options: ConsulAgentOptions;
  readonly #index: RegistrationIndex;
  readonly #indexChanged = Symbol();
  /** New registrations that are in flight, which count toward the limit. */
  readonly #pendingRegistrations = new Set<ServiceDefinition>();
  readonly routes: readonly Route[];

  constructor(options: ConsulAgentOptions) {
    this.#options = options;
    this.#index = new RegistrationIndex(options.view, () => options.held.onChanged([this.#indexChanged]));
    const heartbeat = (verb: string, status: CheckStatus): Route =>
      this.#write(`/v1/agent/check/${verb}/`, (request, id) =>
        this.#heartbeat(request, id, status, request.query.get("note") ?? ""),
      );
    this.routes = [
      this.#write("/v1/agent/service/register", (request) => this.#register(request)),
      this.#write("/v1/agent/service/deregister/", (request, id) => this.#deregister(request, id)),
      this.#write("/v1/agent/service/maintenance/", (request, id) => this.#setMaintenance(request, id)),
      this.#write("/v1/agent/check/register", (request) => this.#registerCheck(request)),
      this.#write("/v1/agent/check/deregister/", (request, id) => this.#deregisterCheck(request, id)),
      heartbeat("pass", "passing"),
      heartbeat("warn", "warning"),
      heartbeat("fail", "critical"),
      this.#write("/v1/agent/check/update/", async (request, id) => {
        const fields = new Fields(await request.readJson(), "the check update");
        await this.#heartbeat(request, id, parseStatus(fields.string("Status")), fields.string("Output"));
      }),
      ...agentReadRoutes({
        view: options.view,
        waitFor: (...args) => this.#waitFor(...args),
        registrationsOf: async (request) => {
          const origin = await this.#admit(request);
          return () => this.#index.of(origin);
        },
      }),
    ];
  }

  close(): void {
    this.#index.close();
  }

  async #register(request: AgentRequest): Promise<void> {
    const { view, deregisterAfterMs } = this.#options;
    const { origin } = request;
    const given = parseServiceDefinition(await request.readJson(), deregisterAfterMs);
    const { id, name } = given;
    if (!name.startsWith(view.prefix)) {
      throw new HttpError(403, `Permission denied: only services with the prefix "${view.prefix}" are served`);
    }
    const host = given.host || origin.address;
    if (host === undefined) throw new HttpError(400, "Missing Address: the caller's is unknown");
    // An instance without checks gets a host check, so that it fails with its host. Any other check does that too.
    const checks = given.checks.length === 0 ? await origin.hostChecks(id, host, deregisterAfterMs) : given.checks;
    const definition = { ...given, host, checks: checks.map((check) => origin.place(check, host)) };
    const isOwn = ({ consul }: Instance): boolean => consul!.scope === origin.scope;
    await this.#asCaller(request, async (instances, client) => {
      // Hosts share the former scope, so an instance there with another address may be another host's.
      const previous = this.#index
        .byId(origin, id)
        .filter((one) => isOwn(one) || one.host === host || dialsOwnMachine(one.host));
      const isNew = !previous.some(({ service }) => service === name);
      const fullPrefix = isNew ? this.#longestFullPrefix(name) : undefined;
      if (isNew) this.#pendingRegistrations.add(definition);
      try {
        if (fullPrefix !== undefined) await this.#rejectIfWritable(client, fullPrefix);
        const version = await this.#store(instances, definition, request);
        await this.#waitFor(request, ownWriteWaitMs, () =>
          this.#index
            .byId(origin, id)
            .some((one) => isOwn(one) && one.service === name && one.consul!.version === version),
        );
      } finally {
        this.#pendingRegistrations.delete(definition);
      }
      // Remove earlier registrations of this ID under another name or scope. A denial means it is another user's.
      for (const old of previous.filter((one) => one.service !== name || !isOwn(one))) {
        try {
          await instances.remove(refOf(old), { timeout: writeTimeoutMs });
          await this.#waitFor(request, ownWriteWaitMs, () => !this.#index.byId(origin, id).includes(old));
        } catch (error) {
          if (!isDenied(error)) throw error;
        }
      }
    });
  }

  /** Returns the longest prefix of `SERVICE/` whose registrations have reached the limit, if there is one. */
  #longestFullPrefix(service: string): string | undefined {
    const { maxRegistrations } = this.#options;
    if (this.#index.size + this.#pendingRegistrations.size < maxRegistrations) return undefined;
    const stored = this.#index.all().map((one) => `${one.service}/`);
    const pending = [...this.#pendingRegistrations].map(({ name }) => `${name}/`);
    let paths = [...stored, ...pending];
    let prefix = "";
    for (const character of `${service}/`) {
      paths = paths.filter((path) => path.startsWith(character, prefix.length));
      if (paths.length < maxRegistrations) break;
      prefix += character;
    }
    return prefix;
  }

  /** A caller that may not write the whole prefix has a narrower permission, under which the limit is not reached. */
  async #rejectIfWritable(client: Client, fullPrefix: string): Promise<void> {
    const write = op.delete({ prefix: client.servicePrefix + fullPrefix });
    const isWritable = await waitForCluster(client, "a permission check", { timeout: writeTimeoutMs }, (deadline) =>
      isAllowed(client, write, deadline),
    );
    if (!isWritable) return;
    const { maxRegistrations } = this.#options;
    throw new HttpError(429, `too many registrations (limit ${maxRegistrations}); see --consul-max-registrations`);
  }

  /** Returns the version of the stored definition. */
  async #store(instances: PersistentInstances, definition: ServiceDefinition, request: AgentRequest): Promise<string> {
    const { id, name, host, port, tags, meta, weights, taggedAddresses, enableTagOverride } = definition;
    const { scope, place } = request.origin;
    const address = joinHostPort(host, port);
    const ref = { service: name, id: instanceIdOf(id, scope) };
    const wait = { timeout: writeTimeoutMs };
    const stored = await instances.get(ref, wait);
    if (stored !== undefined && stored.address !== address) {
      const message = "a Consul registration changed its address; instances behind a proxy or NAT need unique IDs";
      this.#options.logger.log("warn", message, { ...ref, from: stored.address, to: address });
    }
    const replacesChecks = isEnabled(request.query, "replace-existing-checks");
    const ids = new Set([hostCheckId(id), ...definition.checks.map((check) => check.id)]);
    const kept = replacesChecks ? [] : (stored?.checks ?? []).filter((check) => !ids.has(check.id));
    const version = createHash("sha256")
      .update(JSON.stringify([definition, replacesChecks]))
      .digest("hex")
      .slice(0, 12);
    // Without `Weights`, keep a weight that an operator has set, but reset one from an earlier definition.
    const weight = weights?.passing ?? (stored?.annotations?.[warningWeightAnnotation] === undefined ? undefined : 1);
    await instances.add({
      ...ref,
      ...wait,
      address,
      metadata: { ...meta, ...(tags.length === 0 ? {} : { tags }), ...portsMetadataOf(host, taggedAddresses) },
      ...(meta["zone"] ? { zone: meta["zone"] } : {}),
      ...(weight === undefined ? {} : { weight }),
      checks: [...kept.map((check) => (needsRunOn(check, address) ? place(check, host) : check)), ...definition.checks],
      annotations: annotationsOf({
        id,
        scope,
        version,
        taggedAddresses,
        enableTagOverride,
        warningWeight: weights?.warning,
      }),
    });
    if (replacesChecks && stored !== undefined) await instances.setDrained(ref, { isDrained: false }, wait);
    return version;
  }

  async #registerCheck(request: AgentRequest): Promise<void> {
    const { serviceId, check } = parseCheckRegistration(await request.readJson(), this.#options.deregisterAfterMs);
    const find = () => this.#index.byId(request.origin, serviceId);
    const changed = await this.#applyToAll(request, `service ID "${serviceId}"`, find, (instances, ref, { host }) =>
      instances.setCheck(ref, request.origin.place(check, host), { timeout: writeTimeoutMs }),
    );
    await this.#waitFor(request, ownWriteWaitMs, () =>
      this.#index.byCheck(request.origin, check.id!).some(({ service }) => changed.has(service)),
    );
  }

  async #deregisterCheck(request: AgentRequest, id: string): Promise<void> {
    const find = () => this.#index.byCheck(request.origin, id);
    const changed = await this.#applyToAll(request, `check ID "${id}"`, find, (instances, ref) =>
      instances.removeCheck(ref, id, { timeout: writeTimeoutMs }),
    );
    await this.#waitFor(request, ownWriteWaitMs, () => !find().some(({ service }) => changed.has(service)));
  }

  async #deregister(request: AgentRequest, id: string): Promise<void> {
    const find = () => this.#index.byId(request.origin, id);
    const removed = await this.#applyToAll(request, `service ID "${id}"`, find, (instances, ref) =>
      instances.remove(ref, { timeout: writeTimeoutMs }),
    );
    await this.#waitFor(request, ownWriteWaitMs, () => !find().some(({ service }) => removed.has(service)));
  }

  async #setMaintenance(request: AgentRequest, id: string): Promise<void> {
    if (!request.query.has("enable")) throw new HttpError(400, "Missing value for enable");
    const isDrained = isEnabled(request.query, "enable");
    const reason = request.query.get("reason") ?? "";
    const change = { isDrained, reason: reason === "" ? undefined : reason };
    const find = () => this.#index.byId(request.origin, id);
    await this.#applyToAll(request, `service ID "${id}"`, find, (instances, ref) =>
      instances.setDrained(ref, change, { timeout: writeTimeoutMs }),
    );
  }

  async #heartbeat(request: AgentRequest, check: string, status: CheckStatus, output: string): Promise<void> {
    const find = () => this.#index.byCheck(request.origin, check);
    await this.#applyToAll(request, `TTL check ID "${check}"`, find, (instances, ref) =>
      instances.heartbeat(ref, { checkId: check, status, output, timeout: writeTimeoutMs }),
    );
  }

  /**
   * Applies a change to each matching instance that the caller may write, and returns their services. Another user can
   * register the same ID under another service, which must not block this caller.
   */
  #applyToAll(
    request: HttpRequest,
    subject: string,
    find: () => readonly Instance[],
    change: (instances: PersistentInstances, ref: ReturnType<typeof refOf>, instance: Instance) => Promise<boolean>,
  ): Promise<ReadonlySet<string>> {
    return this.#asCaller(request, async (instances) => {
      await this.#waitFor(request, unknownIdWaitMs, () => find().length > 0);
      const changed = new Set<string>();
      let failure: unknown = new HttpError(404, `Unknown ${subject}; register the service again`);
      let invalid: Error | undefined;
      for (const instance of find()) {
        try {
          if (await change(instances, refOf(instance), instance)) changed.add(instance.service);
        } catch (error) {
          // Continue with the others: a change can be invalid for just one instance, such as one with too many checks.
          if (error instanceof InvalidArgumentError) invalid = error;
          else if (isDenied(error)) failure = error;
          else throw error;
        }
      }
      if (changed.size === 0) throw invalid ?? failure;
      return changed;
    });
  }

  #asCaller<T>(request: HttpRequest, work: (instances: PersistentInstances, client: Client) => Promise<T>): Promise<T> {
    return this.#options.callers.run(request, (client) => work(new Registry(client).persistent, client));
  }

  async #waitFor({ signal }: HttpRequest, waitMs: number, condition: () => boolean): Promise<void> {
    const { held, clock } = this.#options;
    const endMs = clock.nowMs() + waitMs;
    try {
      while (!condition() && clock.nowMs() < endMs) {
        const mayBlockAgain = await held.hold(this.#indexChanged, endMs - clock.nowMs(), signal);
        if (!mayBlockAgain) return;
      }
    } catch (error) {
      // Waiting is optional. A write must not fail because of the limit on blocking queries or a disconnect.
      if (!(error instanceof HttpError)) throw error;
    }
  }

  #admit(request: HttpRequest): Promise<Origin> {
    const { recent, localHost, idScope } = this.#options;
    recent.assertReady();
    checkTenancy(request);
    return originOf(request, localHost, idScope);
  }

  #write(path: string, work: (request: AgentRequest, id: string) => Promise<void>): Route {
    const handle = async (request: HttpRequest, id: string): Promise<HttpResponse> => {
      try {
        if (path.endsWith("/") && id === "") throw new HttpError(400, `Missing ID: expected ${path}ID`);
        await work({ ...request, origin: await this.#admit(request) }, id);
        return text("");
      } catch (cause) {
        const error = toHttpError(cause, this.#options.view);
        // Some clients continue unregistered and log nothing.
        const fields = { path: path + id, remote: request.remoteAddress, status: error.status, error: error.message };
        this.#options.logger.log("warn", "rejected a Consul agent request", { ...fields, reason: path });
        throw error;
      }
    };
    return { path, method: "PUT", handle };
  }
}

const refOf = ({ service, id }: Instance) => ({ service, id });

/** Maps an expected failure to its status, and rethrows any other. */
function toHttpError(error: unknown, view: RegistryView): HttpError {
  if (error instanceof HttpError) {
    // A stale view may lack the ID, and 404 would tell the client that its registration is gone.
    return error.status === 404 && view.staleForMs() > 0 ? unavailable("the cluster is unavailable") : error;
  }
  if (!(error instanceof QuorateError)) throw error;
  if (error.code === "INVALID_ARGUMENT") return new HttpError(400, error.message);
  return error.code === "CONFLICT" ? new HttpError(409, error.message) : unavailable(error.message);
}

// Runs the services of a single member in memory, without sockets.
import assert from "node:assert/strict";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { ServerError } from "nice-grpc-common";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { keepProcessAlive } from "../../../../lib/time/keep-process-alive.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { methodShapes } from "../../../../proto/gen/descriptors.ts";
import { WatchResponse } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { Snapshots } from "../../../../server/backup/snapshots.ts";
import { systemUser } from "../../../../server/core/state/auth/auth-command.ts";
import { supportedFeatureVersions } from "../../../../server/core/state/feature-version.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { toInitialMember } from "../../../../server/lifecycle/datadir/identity.ts";
import { createClientHttpHandler } from "../../../../server/member/client-http-handler.ts";
import { openMemberCore } from "../../../../server/member/core.ts";
import { MemberMemory } from "../../../../server/member/memory.ts";
import { createAuthComponents } from "../../../../server/services/auth/auth-components.ts";
import type { Passwords } from "../../../../server/services/auth/passwords.ts";
import { WaiterCleanup, WaitingCalls } from "../../../../server/services/concurrency/waiting-calls.ts";
import { ServingState } from "../../../../server/services/grpc/health-service.ts";
import { createServices } from "../../../../server/services/grpc/register.ts";
import { type LocalCaller, LocalCalls } from "../../../../server/services/local-calls.ts";
import { QuotaMonitor } from "../../../../server/services/quota/quota-monitor.ts";
import { MemoryDisk } from "../../../../server/testing/memory-disk.ts";
import {
  ChunkStart,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
} from "../../../../server/transport/http/http-handler.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { tempDir } from "../../../support/temp-dir.ts";

const connection = { peer: "127.0.0.1:1", isTls: false, clientCertificate: undefined };
const folder = "/member";

export interface HttpCase {
  readonly method: string;
  readonly target: string;
  readonly body?: string;
  readonly headers?: { readonly [name: string]: string };
}

// A single member elects itself immediately. The election timeout here only extends the request timeout.
const flags = ["--data-dir", folder, "--bcrypt-cost=4", "--enable-v2", "--election-timeout=50000"];
const peer = { id: 7n, name: "m", peerUrls: ["http://127.0.0.1:1"], isLearner: false };

export class InProcessServices {
  readonly #calls: LocalCalls;
  readonly #httpHandler: HttpHandler;
  readonly passwords: Passwords;

  private constructor(calls: LocalCalls, httpHandler: HttpHandler, passwords: Passwords) {
    this.#calls = calls;
    this.#httpHandler = httpHandler;
    this.passwords = passwords;
  }

  /** Keeps the process alive until the test ends, because there is no socket, and timers and worker threads do not. */
  static async open(t: TestContext): Promise<InProcessServices> {
    const resolved = await resolveConfig(flags, {});
    assert(resolved.kind === "config");
    const config = resolved.config.member;
    // Yield to the event loop like a real disk, so that busy callers do not starve it.
    const disk = new MemoryDisk({ random: createRandom(1), schedule: (_, complete) => setImmediate(complete) });
    disk.makeDir(folder);
    const hasLeader = Promise.withResolvers<void>();
    const [clock, random, logger] = [systemClock, createRandom(2), silentLogger];
    const closers: (() => Promise<void> | void)[] = [keepProcessAlive().cancel];
    t.after(async () => {
      for (const close of closers.reverse()) await close();
    });
    const { replica, backend, hub, peerVerifier, start } = await openMemberCore({
      config,
      forceNewCluster: false,
      identity: {
        memberId: peer.id,
        clusterId: 1n,
        initialMembers: [toInitialMember(peer)],
        initialPeers: [peer],
      },
      disk,
      dir: folder,
      store: new MemoryStore({ schedule: (commit) => setImmediate(commit) }),
      clock,
      random,
      logger,
      metrics: noMetrics,
      randomId: () => 5n,
      fetchMembers: async () => undefined,
      createTransport: () => ({
        send: () => undefined,
        setPeers: () => undefined,
        call: () => assert.fail("unexpected peer call"),
        sendSnapshot: () => assert.fail("unexpected snapshot transfer"),
        connectedMs: () => undefined,
        decodes: () => false,
        close: async () => undefined,
      }),
      onEvents: () => undefined,
      onRoleState: ({ leader }) => leader !== undefined && hasLeader.resolve(),
      onRemoved: () => assert.fail("removed"),
      onFailed: (error) => assert.fail(String(error)),
      onOpened: (close) => closers.push(close),
    });
    await start();
    await hasLeader.promise;
    await replica.readBarrier();
    await replica.proposeInternal({ kind: "feature-version", version: supportedFeatureVersions.max }, systemUser);

    const files = join(tempDir(t), "snapshots");
    mkdirSync(files);
    const snapshots = new Snapshots({
      openDump: (tables) => replica.snapshotter.openDump(tables),
      dir: files,
      clock,
      logger,
    });
    closers.push(() => snapshots.close());
    const auth = await createAuthComponents({ ...config, replica, clock });
    closers.push(() => auth.passwords.close());
    const waitingCalls = new WaitingCalls(new WaiterCleanup({ replica, clock, logger }), 64 * 1024 * 1024);
    closers.push(() => waitingCalls.stop(2000));
    const quotaMonitor = new QuotaMonitor({ replica, clock, logger, metrics: noMetrics });
    closers.push(() => quotaMonitor.close());
    const services = createServices({
      config,
      clusterId: 1n,
      metrics: noMetrics,
      replica,
      storeSizeBytes: () => backend.sizeBytes(),
      hasDivergedPeer: () => peerVerifier.hasDivergedPeer,
      snapshots,
      authComponents: auth,
      hub,
      serving: new ServingState(),
      waitingCalls,
      quotaMonitor,
      clock,
      random,
      logger,
    });
    const httpHandler = createClientHttpHandler({
      logger,
      isStarting: () => false,
      access: auth.access,
      memory: new MemberMemory(config.memoryBudgetBytes, config.maxRequestBytes),
      config,
      services,
      observer: {},
      clock,
      random,
      clusterId: 1n,
      appliedIndex: () => replica.machine.appliedIndex,
      routes: () => ({ status: 404 }),
      mounts: {},
    });
    return new InProcessServices(new LocalCalls(services, { clock }), httpHandler, auth.passwords);
  }

  /** Calls a gRPC method and returns its first response. Throws ServerError on failure. */
  async call(
    path: string,
    request: Uint8Array,
    token: string | undefined,
    signal: AbortSignal = new AbortController().signal,
  ): Promise<Uint8Array> {
    const metadata = new Map(Object.entries(token === undefined ? {} : { token }));
    const caller: LocalCaller = { metadata, connection, signal };
    if (methodShapes[path]?.responseStream !== true) return this.#calls.unary(path, request, caller);
    const requests = methodShapes[path]?.requestStream === true ? only(request) : request;
    for await (const answer of this.#calls.stream(path, requests, caller)) {
      if (path !== "/etcdserverpb.Watch/Watch") return answer;
      const { canceled, cancelReason } = WatchResponse.decode(answer);
      if (canceled) throw new ServerError(7, cancelReason);
      return answer;
    }
    throw new Error(`${path} ended without an answer`);
  }

  /** Sends an HTTP request and returns the start of the response. */
  async ask({ method, target, body = "", headers = {} }: HttpCase): Promise<string> {
    const gone = new AbortController();
    const request: HttpRequest = {
      method,
      target,
      host: "127.0.0.1",
      headers: new Map(Object.entries(headers)),
      protocol: "HTTP/1.1",
      connection,
      signal: gone.signal,
      abortResponse: () => gone.abort(),
      body: only(Buffer.from(body)),
    };
    const response = await this.#httpHandler(request);
    const text = await bootstrapPositionOf(response.body ?? "");
    gone.abort();
    return text;
  }
}

async function* only<T>(item: T): AsyncGenerator<T> {
  yield item;
}

async function bootstrapPositionOf(body: NonNullable<HttpResponse["body"]>): Promise<string> {
  if (typeof body === "string" || body instanceof Uint8Array) return Buffer.from(body).toString();
  for await (const piece of body) if (!(piece instanceof ChunkStart)) return Buffer.from(piece).toString();
  return "";
}

// The Watch service. It connects each gRPC stream to a stream of the WatchHub.

import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { clampToSafeInteger } from "../../../lib/bytes/wire-reader.ts";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Metrics } from "../../../lib/metrics.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { nextTurn, repeat } from "../../../lib/time/timers.ts";
import {
  type WatchCreateRequest,
  WatchCreateRequest_FilterType,
  type WatchRequest,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { keyRangeOf } from "../../core/state/key-range.ts";
import type { WatchCreate, WatchHub } from "../../core/watch/watch-hub.ts";
import type { CallContext } from "../../transport/call-context.ts";
import type { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { watchWireDefinition } from "./definitions.ts";
import type { Header } from "./header.ts";
import type { Interceptor } from "./interceptor.ts";
import { RequestStream } from "./request-stream.ts";
import { ResponseStream } from "./response-stream.ts";
import { WatchAuthorizer } from "./watch-authorizer.ts";
import { describeWatchersBehind, isProbe, WatchProbes } from "./watch-probe.ts";
import { WatchSendMetrics } from "./watch-send-metrics.ts";
import { WatchSender, type WatchSenderOptions } from "./watch-sender.ts";

export interface WatchServiceOptions {
  readonly hub: WatchHub;
  /** See `Replica.readBarrier`. */
  readonly readBarrier: () => Promise<void> | undefined;
  readonly header: Header;
  readonly interceptor: Interceptor;
  readonly logger: StructuredLogger;
  readonly clock: Clock;
  readonly metrics: Metrics;
  readonly random: SeededRandom;
  /** Interval between progress notifications. Each stream adds up to 10% jitter. */
  readonly progressIntervalMs: number;
  /** Responses above this size are fragmented if the watcher allows it. */
  readonly fragmentBytes: number;
}

/**
 * A progress request or probe visits every watcher of its stream, and one socket read can hold thousands of them. A stream
 * with more watchers than this gets one per event loop iteration.
 */
const maxWatchersWithoutYield = 256;

export function createWatchService(options: WatchServiceOptions): BoundService {
  const { header, fragmentBytes } = options;
  const sending = { header, fragmentBytes, sendMetrics: new WatchSendMetrics(options.metrics, options.clock) };
  const probes = new WatchProbes(options.readBarrier, options.clock);
  return bindService(watchWireDefinition, {
    watch: options.interceptor.stream(watchWireDefinition.watch.path, (requests, context) =>
      serveStream(options, sending, probes, requests, context),
    ),
  });
}

function serveStream(
  options: WatchServiceOptions,
  sending: WatchSenderOptions,
  probes: WatchProbes,
  requests: AsyncIterable<WatchRequest>,
  context: CallContext,
): AsyncIterable<EncodedMessage> {
  const { hub } = options;
  const { signal } = context;
  const account = context.connection?.account;
  const stream = hub.openStream(() => responseStream.wake(), account?.shareOf("watch_events"));
  const progressIntervalMs = options.progressIntervalMs * (1 + options.random.next() / 10);
  let progress: Timer | undefined;
  const authorizer = new WatchAuthorizer(options, stream, context);
  let requestStream: RequestStream<WatchRequest> | undefined;
  let isPaused = false;
  /** Pauses further requests until `work` has finished. Returns the result for `take`. */
  const pauseFor = (work: Promise<unknown>): false => {
    isPaused = true;
    work
      .then(() => {
        isPaused = false;
        if (!stream.isOverrun) requestStream?.resume();
      })
      .catch((error: unknown) => responseStream.end(error));
    return false;
  };
  const yieldIfWide = (): Promise<void> | undefined =>
    stream.watchers.size > maxWatchersWithoutYield ? nextTurn(options.clock) : undefined;
  const createWatcher = (create: WatchCreate, denial: string | undefined): void => {
    if (stream.isClosed) return;
    if (denial !== undefined) {
      const behind = isProbe(create) ? describeWatchersBehind(hub, stream, create.wantsProgress) : "";
      hub.reject(stream, denial + behind);
      return;
    }
    hub.create(stream, create, account?.shareOfCaller(context.user, "watchers"));
    if (create.wantsProgress) progress ??= repeat(options.clock, progressIntervalMs, () => hub.notifyProgress(stream));
  };
  const sender = new WatchSender(sending, stream, authorizer, context, () => responseStream.wake());
  const responseStream: ResponseStream<EncodedMessage> = new ResponseStream({
    signal,
    next: () => sender.next(),
    onSent: () => {
      sender.onSent();
      if (!stream.isOverrun && !isPaused) requestStream?.resume();
    },
    onEnd: () => {
      progress?.cancel();
      authorizer.close();
      hub.closeStream(stream);
      requestStream?.stop();
    },
  });
  requestStream = new RequestStream(requests, {
    take: ({ requestUnion }) => {
      // Unknown request types are ignored, as in etcd.
      if (requestUnion?.$case === "cancelRequest") hub.cancel(stream, requestUnion.value.watchId);
      else if (requestUnion?.$case === "progressRequest") {
        hub.requestProgress(stream);
        const turn = yieldIfWide();
        if (turn !== undefined) return pauseFor(turn);
      } else if (requestUnion?.$case === "createRequest") {
        const create = toWatchCreate(requestUnion.value);
        const onDecided = (reason: string | undefined): void => createWatcher(create, reason);
        if (isProbe(create)) return pauseFor(probes.respond().then(onDecided).then(yieldIfWide));
        const denial = authorizer.denialOf(create);
        if (denial instanceof Promise) return pauseFor(denial.then(onDecided));
        createWatcher(create, denial);
      }
      // Backpressure: stop reading requests while the client is not reading responses.
      return !stream.isOverrun;
    },
    // A client may half-close the stream and keep receiving events.
    onEnd: (error) => {
      if (error !== undefined) responseStream.end(error);
    },
  });
  return responseStream;
}

function toWatchCreate(request: WatchCreateRequest): WatchCreate {
  const { filters } = request;
  // As in etcd, an empty key means the smallest key.
  const key = request.key.length === 0 ? "\0" : byteStringFrom(request.key);
  return {
    range: keyRangeOf(key, byteStringFrom(request.rangeEnd)),
    startRevision: clampToSafeInteger(request.startRevision),
    watchId: request.watchId,
    wantsPuts: !filters.includes(WatchCreateRequest_FilterType.NOPUT),
    wantsDeletes: !filters.includes(WatchCreateRequest_FilterType.NODELETE),
    wantsPrevious: request.prevKv,
    wantsProgress: request.progressNotify,
    allowsFragments: request.fragment,
  };
}

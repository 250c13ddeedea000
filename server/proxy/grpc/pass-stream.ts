// Forwards a server-streaming call, such as Snapshot, with backpressure from the client to the member.
import type { CallContext } from "nice-grpc-common";
import type { CallFailure, StreamCall } from "../../../sdk/index.ts";
import { ResponseStream } from "../../services/grpc/response-stream.ts";
import { metadataOf, toServerError, type Upstream } from "./upstream.ts";

/** The upstream call is paused when this many messages are buffered. */
const waitingMax = 8;

export function passStream(
  upstream: Upstream,
  path: string,
  request: Uint8Array,
  context: CallContext,
  rewrite: (message: Uint8Array) => Uint8Array,
): AsyncIterable<Uint8Array> {
  const waiting: Uint8Array[] = [];
  let call: StreamCall | undefined;
  let isPaused = false;
  let failure: CallFailure | undefined;
  const responseStream: ResponseStream<Uint8Array> = new ResponseStream({
    signal: context.signal,
    next: () => waiting.shift(),
    onSent: () => {
      if (failure !== undefined && waiting.length === 0) responseStream.end(toServerError(failure));
      if (!isPaused || waiting.length > waitingMax / 2) return;
      isPaused = false;
      call?.resume();
    },
    onEnd: () => call?.cancel(),
  });
  const onEnd = (ended: CallFailure | undefined): void => {
    // Deliver the buffered messages before the error.
    failure = ended;
    if (ended === undefined) responseStream.finish();
    else if (waiting.length === 0) responseStream.end(toServerError(ended));
  };
  const onMessage = (message: Uint8Array): void => {
    waiting.push(rewrite(message));
    responseStream.wake();
    if (waiting.length < waitingMax || isPaused) return;
    isPaused = true;
    call?.pause();
  };
  upstream.stream(path, metadataOf(context), { onMessage, onEnd }, context.signal).then((opened) => {
    call = opened;
    if (context.signal.aborted) return opened.cancel();
    opened.write(request);
    opened.endWriting();
  }, onEnd);
  return responseStream;
}

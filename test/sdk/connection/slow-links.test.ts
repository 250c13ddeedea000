// A slow link or an event loop stall in front of an HTTP/2 proxy must not be taken for a hung member.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createDeferred, type Deferred } from "../../../lib/async/abort.ts";
import { systemRandom } from "../../../lib/random.ts";
import { parseAddress } from "../../../sdk/connection/address.ts";
import { Connection } from "../../../sdk/connection/connection.ts";
import type { PendingCall, Transport, UnaryRequest } from "../../../sdk/internal/transport.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

const none = new Uint8Array(0);
const healthPath = "/grpc.health.v1.Health/Check";

/** A connection to a proxy on which nothing arrives until the test says so. */
class ManualTransport implements Transport {
  readonly isDirect = false;
  readonly maxStreams = 100;
  readonly clock = new VirtualClock();
  bytesRead = 0;
  socketBytesRead = 0;
  readonly #calls: { readonly path: string; readonly response: Deferred<Uint8Array> }[] = [];

  unary({ path }: UnaryRequest): PendingCall {
    const response = createDeferred<Uint8Array>();
    const sentMs = this.clock.nowMs();
    this.#calls.push({ path, response });
    return { response: response.promise, cancel: () => "sent", unacknowledgedSinceMs: () => sentMs };
  }

  stream(): never {
    throw new Error("unexpected stream");
  }

  close(): void {
    // There is no channel.
  }

  destroy(onClosed: () => void): void {
    this.clock.nextTurn(onClosed);
  }

  async respond(path: string): Promise<void> {
    this.bytesRead++;
    for (const call of this.#calls) if (call.path === path) call.response.resolve(none);
    await this.clock.settle();
  }

  /** Advances the time, while only flow control frames arrive. */
  async receiveFrames(forMs: number): Promise<void> {
    for (let ms = 0; ms < forMs; ms += 250) {
      this.socketBytesRead += 13;
      await this.clock.advance(250);
    }
  }
}

/** Starts a write. Its result is "ok" or an error message. */
async function startWrite(sizeBytes: number) {
  const transport = new ManualTransport();
  const options = {
    clock: transport.clock,
    random: systemRandom,
    dial: () => async () => transport,
    tls: undefined,
    connectTimeoutMs: 5000,
    probeAfterMs: 1250,
    deadAfterMs: 2500,
    maxReceiveBytes: 1024,
  };
  const connection = await Connection.open(parseAddress("http://proxy:2379"), options, () => undefined);
  const result = connection.unary("/put", new Uint8Array(sizeBytes), { timeoutMs: 60_000, lane: "large" }).then(
    () => "ok",
    ({ message }: Error) => message,
  );
  return { transport, connection, result };
}

test("a write that leaves after a stall is not given up because a health check overtakes it", async () => {
  const { transport, result } = await startWrite(10);
  transport.clock.stall(3000);
  await transport.clock.advance(0);
  await transport.respond(healthPath);
  await transport.respond("/put");
  assert.equal(await result, "ok");
});

test("flow control frames keep a connection open while health checks wait behind an upload", async () => {
  const { transport, connection, result } = await startWrite(1_000_000);
  await transport.receiveFrames(2000);
  const verified = connection.liveness.verifyAlive(60_000, undefined);
  await transport.receiveFrames(6000);
  await transport.respond("/put");
  assert.equal(await result, "ok");
  await verified;
});

test("flow control frames count only for as long as the upload may take", async () => {
  const { transport, result } = await startWrite(30_000);
  await transport.receiveFrames(4000);
  await transport.respond("/put");
  assert.match(await result, /no data received/);
});

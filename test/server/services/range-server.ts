// A Range-only server with in-memory clients that consume responses at a rate that the test controls.

import { systemClock } from "../../../lib/time/system-clock.ts";
import { RangeRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { kvWireDefinition } from "../../../server/services/grpc/definitions.ts";
import { Header } from "../../../server/services/grpc/header.ts";
import { RangeReads } from "../../../server/services/grpc/range-reads.ts";
import { toRangeResponse } from "../../../server/services/grpc/response-encoder.ts";
import { GrpcServer } from "../../../server/transport/grpc-server.ts";
import { frameType } from "../../../server/transport/http2-constants.ts";
import { completeLimits } from "../../../server/transport/limits.ts";
import { createPools } from "../../../server/transport/pools.ts";
import { StoreBench } from "../core/state/store-bench.ts";
import { ManualClock, MemoryLink } from "../transport/support/memory-link.ts";
import {
  dataFrame,
  frame,
  grpcHeaders,
  grpcMessage,
  headersFrame,
  preface,
  uint32,
} from "../transport/support/wire.ts";

export const mebibyte = 1024 * 1024;
const valueBytes = 10 * 1024;
export const bytesOf = { large: 8 * mebibyte, medium: 200 * 1024, small: 1 };
const store = new StoreBench();
for (const [name, bytes] of Object.entries(bytesOf)) {
  for (let at = 0; at < bytes; at += valueBytes) {
    store.put(`${name}/${at}`, "v".repeat(Math.min(valueBytes, bytes - at)));
  }
}
const header = new Header({ clusterId: 1n, memberId: 1n, raftTerm: () => 1, revision: () => 1 });

export const limits = { maxSendBufferBytes: 16 * mebibyte, maxServerSendBufferBytes: 64 * mebibyte };

export function openServer(): { readonly server: GrpcServer; connect(): MemoryLink } {
  const clock = new ManualClock();
  const pools = createPools(completeLimits(limits));
  const server = new GrpcServer({ clock, limits, pools });
  // Use the real event loop, so that each response is sent in the turn that produced it.
  // Time is frozen: steps shrink on a slow machine, and `untilIdle` would take a read of many turns for idleness.
  const reads = new RangeReads(
    { ...systemClock, nowMs: () => 0, setTimer: clock.setTimer.bind(clock) },
    pools.sendQuota.large,
  );
  server.add(
    { range: kvWireDefinition.range },
    {
      range: async ({ operation }, context) =>
        toRangeResponse(header, await reads.run(store.machine.readRange(operation), context)),
    },
  );
  const connect = (): MemoryLink => {
    const link = new MemoryLink(server, clock);
    link.send(preface);
    return link;
  };
  return { server, connect };
}

/** Sends a range request for all keys of a kind, or for a single key. */
export function ask(link: MemoryLink, id: number, kind: keyof typeof bytesOf): void {
  const key = Buffer.from(kind === "small" ? "small/0" : `${kind}/`);
  const rangeEnd = kind === "small" ? undefined : Buffer.from(`${kind}0`);
  const request = RangeRequest.encode(RangeRequest.fromPartial({ key, ...(rangeEnd && { rangeEnd }) })).finish();
  const message = dataFrame(id, grpcMessage(Buffer.from(request)), true);
  link.send(headersFrame(id, grpcHeaders(kvWireDefinition.range.path), false), message);
}

/** Waits until the server makes no further progress. */
export async function untilIdle(link: MemoryLink): Promise<void> {
  for (let idle = 0, frames = -1; idle < 20; idle++) {
    await new Promise(setImmediate);
    link.turn();
    const held = link.frames.length + link.server.heldBytes.sending;
    if (held !== frames) idle = 0;
    frames = held;
  }
}

export const widen = (bytes: number): Buffer => frame(frameType.windowUpdate, 0, 0, uint32(bytes));

// The retry loop of calls to the owner of a shard. A call by name moves on to another instance. Here only one member can
// serve the call, so it waits for the next owner instead.

import { type CallOptions, type Client, ClosedError, QuorateError, TimeoutError } from "../../../sdk/index.ts";
import { onAbort } from "../../../sdk/internal/abort.ts";
import { backoffMs } from "../../../sdk/internal/backoff.ts";
import { sleep } from "../../../sdk/internal/clock.ts";
import { toMs } from "../../../sdk/internal.ts";
import { anySignal, defaultTimeoutMs } from "../../internal/waiting.ts";
import { type Attempt, type Call, isUnconnected } from "../../registry/calls/connection-race.ts";
import type { Target } from "../../registry/calls/destination.ts";
import type { CallPolicy } from "../../registry/calls/service-caller.ts";
import { splitAddress } from "../../registry/records/address.ts";

interface Owner {
  readonly address: string | undefined;
  readonly token: bigint;
}

/** The part of a `ShardMap` that a call needs. */
interface Owners {
  readonly client: Client;
  readonly name: string;
  ownerOf(id: string): Owner | undefined;
  waitForOwner(id: string, options: CallOptions): Promise<Owner>;
  on(event: "change", listener: () => void): unknown;
  off(event: "change", listener: () => void): unknown;
}

/** The server has not processed the request, so it may be retried whatever its method (RFC 9110, section 15.5.20). */
const misdirectedStatus = 421;

/** Attempts `call` on the owners of the shard `call.affinity`. Returns the last attempt, or throws if there was none. */
export async function callOwner<A extends Attempt>(map: Owners, policy: CallPolicy, call: Call<A, Target>): Promise<A> {
  const { clock, random } = map.client;
  const { affinity: id = "", signal } = call;
  const endMs = clock.nowMs() + toMs(policy.options.resolveTimeout ?? defaultTimeoutMs, "resolveTimeout");
  let last: A | undefined;
  for (let backoffs = 0, repeats = 0; ; ) {
    let owner: Owner;
    try {
      owner = await map.waitForOwner(id, { signal, timeout: Math.max(1, Math.ceil(endMs - clock.nowMs())) });
    } catch (error) {
      if (last !== undefined && (error instanceof TimeoutError || error instanceof ClosedError)) return last;
      last?.discard?.();
      throw error;
    }
    last?.discard?.();
    const { address, token } = owner;
    if (address === undefined) {
      throw new QuorateError("NO_INSTANCES", `the owner of shard ${map.name}/${id} has no \`address\` option`);
    }
    using replaced = anySignal(signal);
    const onChange = (): void => void (map.ownerOf(id)?.token === token || replaced.abort(null));
    map.on("change", onChange);
    try {
      last = await attemptOn(address, call, replaced.signal);
      const { end, httpStatus, pushback } = last;
      const isRefused = isUnconnected(end) || (httpStatus === misdirectedStatus && !call.isStream);
      // As in a call by name, a slow or overloaded member gets no more load.
      const mayHeal = end === "reset" || (replaced.aborted && (end === "timeout" || end === "unavailable"));
      const isRepeated = mayHeal && call.isRepeatable && pushback === undefined && ++repeats < policy.maxAttempts;
      if (isRefused ? clock.nowMs() >= endMs : !isRepeated) return last;
      await sleep(clock, backoffMs(policy.backoff, ++backoffs, random), replaced);
      if (replaced.aborted) backoffs = 0;
    } finally {
      map.off("change", onChange);
    }
  }
}

/** Once the shard has passed on, a frozen member must not delay a request that its successor can serve. */
async function attemptOn<A extends Attempt>(address: string, call: Call<A, Target>, replaced: AbortSignal) {
  let giveUp: (() => void) | undefined;
  const stopListening = onAbort(replaced, () => call.signal?.aborted || giveUp?.());
  const gate = {
    connecting: (cancel: () => void) => void (giveUp = cancel),
    connected(abandon: () => void): boolean {
      giveUp = call.isRepeatable ? abandon : undefined;
      return true;
    },
  };
  return call.attempt({ address, ...splitAddress(address), ports: new Map() }, gate).finally(stopListening);
}

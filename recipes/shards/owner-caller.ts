// The retry loop of calls to the owner of a shard. A call by name moves on to another instance. Here only one member can
// serve the call, so it waits for the next owner instead.

import { splitHostPort } from "../../lib/net/host-port.ts";
import { backoffMs } from "../../lib/time/backoff.ts";
import { sleep } from "../../lib/time/timers.ts";
import { toMs } from "../../sdk/for-recipes.ts";
import { type CallOptions, type Client, QuorateError } from "../../sdk/index.ts";
import { anySignal, defaultTimeoutMs } from "../internal/waiting.ts";
import { type Attempt, type Call, isUnconnected } from "../registry/calls/attempt.ts";
import type { Target } from "../registry/calls/destination.ts";
import type { CallPolicy } from "../registry/calls/service-caller.ts";

interface Owner {
  readonly address: string | undefined;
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
  const timeout = (): number => Math.max(1, Math.ceil(endMs - clock.nowMs()));
  let owner = await map.waitForOwner(id, { signal, timeout: timeout() });
  for (let backoffs = 0, sent = 0; ;) {
    const { address } = owner;
    if (address === undefined) {
      const text = `the owner of shard ${map.name}/${id} has no \`address\` option`;
      throw new QuorateError("NO_INSTANCES", text, { outcome: sent > 0 ? "unknown" : "notApplied" });
    }
    // The former owner can still respond until another member has taken over.
    using replaced = anySignal(signal);
    const onChange = (): void => void ((map.ownerOf(id)?.address ?? address) === address || replaced.abort(null));
    map.on("change", onChange);
    try {
      const mayRepeat = call.isRepeatable && sent + 1 < policy.maxAttempts;
      // A frozen member must not delay a request that its successor can serve.
      const limits = {
        connectTimeoutMs: policy.lastConnectTimeoutMs,
        gone: replaced.signal,
        mayRetry: (isSent: boolean) => !isSent || mayRepeat,
      };
      const last = await call.attempt({ address, ...splitHostPort(address), ports: new Map() }, limits);
      const { end, httpStatus } = last;
      const isRefused = isUnconnected(end) || (httpStatus === misdirectedStatus && !call.isStream);
      // As in a call by name, a slow or overloaded member gets no more load.
      const mayHeal = end === "reset" || (replaced.aborted && (end === "timeout" || end === "unavailable"));
      if (isRefused ? clock.nowMs() >= endMs : !(mayRepeat && mayHeal)) return last;
      if (!isRefused) sent += 1;
      await sleep(clock, backoffMs(policy.backoff, ++backoffs, random), replaced);
      if (replaced.aborted) backoffs = 0;
      const [next] = await Promise.allSettled([map.waitForOwner(id, { signal, timeout: timeout() })]);
      // Without a next owner, the last result says best what has become of the request.
      const isRemoved = next.status === "rejected" && sent === 0 && next.reason?.code === "NOT_FOUND";
      if (next.status === "rejected" && !signal?.aborted && !isRemoved) return last;
      last.discard?.();
      if (next.status === "rejected") throw next.reason;
      owner = next.value;
    } finally {
      map.off("change", onChange);
    }
  }
}

// Mutants that let one client stop a member, starve another client, or leave something behind.
import type { Mutant } from "./mutant.ts";

export const abuseMutants: readonly Mutant[] = [
  {
    name: "transport/ended-calls-recurse",
    description: "The decompression queue uses stack frames for each ended call that it skips.",
    file: "server/transport/grpc/message-compression.ts",
    line: "if (message === undefined) continue;",
    broken: "if (message === undefined) return [0].forEach(() => this.#next());",
  },
  {
    name: "services/derived-context",
    description: "The handler of a stream that requires a leader writes to a context that the transport does not see.",
    file: "server/services/grpc/interceptor.ts",
    line: "            : handler(request, context, caller);\n        return guardStream",
    broken: `: handler(request, wantsLeader(context)
      ? Object.create(context, { signal: { value: context.signal }, metadata: { value: context.metadata } })
      : context, caller);
      return guardStream`,
  },
  {
    name: "services/local-stream-never-dropped",
    description: "An in-process watch keeps contended memory while its client does not read.",
    file: "server/services/local-calls.ts",
    line: "response.sweeps++ < maxUnreadSweeps",
    broken: "true",
  },
  {
    name: "proxy/second-upstream-stream",
    description: "A watch that is added during the reconnect backoff opens a stream, which the next attempt abandons.",
    file: "tools/proxy/watch/upstream-stream.ts",
    line: "this.#failures += 1;",
    broken: "this.#failures += 1; this.#isStarted = false;",
  },
  {
    name: "proxy/unlimited-watches",
    description: "A client can create coalesced watches until the proxy runs out of memory.",
    file: "tools/proxy/watch/client-watches.ts",
    line: "else if (!budget.tryReserve(bytes))",
    broken: "else if (budget.reserve(bytes))",
  },
  {
    name: "proxy/ended-keepalive-call-kept",
    description: "Keepalives are written to an upstream call that ended before it was returned.",
    file: "tools/proxy/lease/keep-alives.ts",
    line: "if (isEnded) return;",
    broken: "",
  },
];

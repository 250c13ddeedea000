// Mutants of `quorate run` and its API. Each names the test in test/tools that kills it.
import type { Mutant } from "./mutant.ts";

export const localApiMutants: readonly (Mutant & { readonly killedBy: readonly [file: string, title: string] })[] = [
  {
    name: "run/closed-response-frees",
    description: "A lock is freed when its response closes.",
    file: "tools/local-api/held-locks.ts",
    line: "if (loss !== undefined) await this.#untilUnused(",
    broken: 'if (loss?.code === "LOCK_LOST") await this.#untilUnused(',
    killedBy: ["local-api/locks", "a lock whose response is closed passes on"],
  },
  {
    name: "run/freed-while-stopping",
    description: "A lock is freed while its program is still stopping.",
    file: "tools/local-api/held-locks.ts",
    line: "else await this.#holder.stop(",
    broken: "else void this.#holder.stop(",
    killedBy: ["local-api/locks", "a lock whose response is closed passes on"],
  },
  {
    name: "run/loss-ignored",
    description: "A program that ignores a loss keeps running.",
    file: "tools/local-api/held-locks.ts",
    line: "if (loss !== undefined) await this.#untilUnused(",
    broken: 'if (loss?.code === "CLOSED") await this.#untilUnused(',
    killedBy: ["local-api/locks", "a program that ignores a loss"],
  },
  {
    name: "run/sidecar-frees-early",
    description: "A sidecar frees a lock within a session's TTL after its response has closed.",
    file: "tools/local-api/held-locks.ts",
    line: "this.#holder === undefined ? ttlMs :",
    broken: "false ? ttlMs :",
    killedBy: ["local-api/locks", "a sidecar keeps a lock"],
  },
  {
    name: "run/token-passed-on",
    description: "A call by name passes the token on to the service.",
    file: "tools/local-api/service-routes.ts",
    line: "|proxy-.*|quorate-.*)",
    broken: "|proxy-.*)",
    killedBy: ["local-api/services", "a call keeps its method"],
  },
  {
    name: "run/path-leaves-service",
    description: "A path with .. leads from a call by name to the secrets.",
    file: "tools/local-api/request-checks.ts",
    line: "movingSegment.test(",
    broken: "/^$/.test(",
    killedBy: ["local-api/requests", "no path leads"],
  },
  {
    name: "run/orphan-outlives-lock",
    description: "The program of a killed command gets as long to stop as after a signal.",
    file: "tools/cli/run/run-program.ts",
    line: "orphanTimeoutMs: killAfterMsOf(ttlMs),",
    broken: "orphanTimeoutMs: 30_000,",
    killedBy: ["cli/run/run", "after the kill of quorate run"],
  },
];

// Faults that are aimed at commit offers. Offers stop while a voter lags, so evenly random faults rarely meet one.
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Message } from "../../../../server/core/raft/message.ts";
import type { Host } from "./host.ts";

/** What a scene does to the simulation, besides its effects on messages and disks. */
export interface Stage {
  propose(host: Host, paddingBytes: number): void;
  crash(host: Host): void;
}

/**
 * - `slow-acks`: followers commit long before the leader learns of it.
 * - `stalled-disk`, `bulk`: a follower cannot keep up.
 * - `succession`: the followers get offers but no entries, and one of them then leads.
 * - `comeback`: the same, but the leader restarts and is elected again, with entries of its former term to replicate.
 */
const kinds = ["slow-acks", "stalled-disk", "bulk", "succession", "comeback", "comeback"] as const;

export class OfferScenes {
  readonly #random: SeededRandom;
  readonly #stage: Stage;
  #scene: { readonly kind: (typeof kinds)[number]; readonly leader: Host; readonly victim: Host } | undefined;
  /** The step at which the scene, or the pause after it, ends. */
  #until = 30;
  #returning: Host | undefined;

  constructor(random: SeededRandom, stage: Stage) {
    this.#random = random;
    this.#stage = stage;
  }

  step(now: number, up: readonly Host[]): void {
    const leader = up.find(({ node }) => node.status().role === "leader");
    if (leader !== undefined) this.#returning = undefined;
    if (this.#returning?.isUp && now % 12 === 0) this.#returning.node.campaign();
    if (now < this.#until) return;
    if (this.#scene !== undefined) {
      this.#end(up);
      this.#until = now + 30 + this.#random.below(40);
    } else if (leader !== undefined) {
      const kind = kinds[this.#random.below(kinds.length)]!;
      this.#scene = { kind, leader, victim: up[this.#random.below(up.length)]! };
      this.#until = now + (kind === "stalled-disk" ? 30 : 3 + this.#random.below(12));
      if (kind === "bulk") for (let i = 0; i < 3; i++) this.#stage.propose(leader, 30_000);
    }
  }

  #end(up: readonly Host[]): void {
    const { kind, leader } = this.#scene!;
    this.#scene = undefined;
    if ((kind !== "succession" && kind !== "comeback") || !leader.isUp) return;
    this.#stage.crash(leader);
    if (kind === "comeback") leader.start();
    if (kind === "comeback") this.#returning = leader;
    for (const { node } of up.filter((host) => host !== leader)) node.reportExited(leader.id);
  }

  isStalled(host: Host): boolean {
    return this.#scene?.kind === "stalled-disk" && this.#scene.victim === host;
  }

  /** Returns the further steps that a message takes, or `undefined` if it is lost. */
  delayOf({ type, from }: Message): number | undefined {
    if (this.#returning !== undefined && type === "pre-vote-request" && from !== this.#returning.id) return undefined;
    const kind = this.#scene?.kind;
    if (type === "append" && (kind === "succession" || kind === "comeback")) return undefined;
    return type === "append-accepted" ? this.#random.below(kind === "slow-acks" ? 12 : 6) : 0;
  }
}

// Checks the rules of commit offers from outside, by the members' messages, disks and commit indexes. Several of these rules
// back each other up, so breaking only one may never lose an entry.
import assert from "node:assert/strict";
import type { Message } from "../../../../server/core/raft/message.ts";
import type { Ready } from "../../../../server/core/raft/ready.ts";
import type { MemberId } from "../../../../server/core/raft/types.ts";
import type { Host } from "./host.ts";

const maxUnacknowledgedBytes = 64 * 1024;

export class OfferChecker {
  readonly #heartbeatTicks: number;
  readonly #acceptsOffers: (id: MemberId) => boolean;
  /** The highest commit index of any member. */
  #commit = 0;
  /** The highest offer, by term and recipient. */
  readonly #offers = new Map<string, number>();
  /** The entries that were sent, by term and recipient, with the tick of their leader. */
  readonly #sent = new Map<string, { index: number; bytes: number; tick: number }[]>();

  constructor(heartbeatTicks: number, acceptsOffers: (id: MemberId) => boolean) {
    this.#heartbeatTicks = heartbeatTicks;
    this.#acceptsOffers = acceptsOffers;
  }

  /** A follower is the first to commit an entry only if it has saved it, and the leader that appended it has offered it. */
  onReady(host: Host, { commit, roleState }: Ready): void {
    if (commit <= this.#commit) return;
    const isFirst = this.#commit === 0;
    this.#commit = commit;
    // A leader may have committed the entry just before it stepped down.
    const hasLed = [roleState, host.roleStates.at(-1)].some((state) => state?.role === "leader");
    if (isFirst || hasLed) return;
    assert(commit <= host.disk.lastIndex(), `follower ${host.id} committed ${commit} before saving it`);
    const term = host.disk.term(commit);
    assert(
      commit <= (this.#offers.get(`${term}/${host.id}`) ?? 0),
      `follower ${host.id} committed ${term}/${commit}, which the leader of that term has not offered`,
    );
  }

  onSend(host: Host, message: Message, tick: number): void {
    const link = `${message.term}/${message.to}`;
    if (message.type === "append") {
      const earlier = (this.#sent.get(link) ?? []).filter(({ index }) => index <= message.previous.index);
      const added = message.entries.map(({ index, data }) => ({ index, bytes: data.length, tick }));
      this.#sent.set(link, [...earlier, ...added]);
    } else if (message.type === "commit-offer") {
      this.#offers.set(link, Math.max(message.index, this.#offers.get(link) ?? 0));
      this.#checkOffer(host, message.index, tick);
    }
  }

  #checkOffer(leader: Host, index: number, tick: number): void {
    const { term, applied, confState, progress } = leader.node.status();
    const offer = `${leader.id} offered ${index}`;
    const unapplied = index > applied ? leader.disk.entries(applied + 1, index + 1, Number.POSITIVE_INFINITY) : [];
    if (typeof unapplied !== "string")
      assert(!unapplied.some(({ kind }) => kind === "conf-change"), `${offer}, past a change that it has not applied`);
    for (const { id, match } of progress.filter(({ id }) => id !== leader.id)) {
      assert(this.#acceptsOffers(id), `${offer}, although ${id} does not know of offers`);
      if (!confState.voters.includes(id)) continue;
      const pending = (this.#sent.get(`${term}/${id}`) ?? []).filter((sent) => sent.index > match);
      const bytes = pending.reduce((sum, sent) => sum + sent.bytes, 0);
      assert(bytes <= maxUnacknowledgedBytes, `${offer}, although ${id} has ${bytes} bytes to acknowledge`);
      const lagTicks = tick - (pending[0]?.tick ?? tick);
      assert(lagTicks <= 2 * this.#heartbeatTicks, `${offer}, although ${id} has lagged for ${lagTicks} ticks`);
    }
  }
}

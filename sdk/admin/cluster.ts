// The Cluster service: membership.

import type { ResponseHeader, Member as WireMember } from "../../proto/gen/etcdserverpb/rpc.ts";
import { clusterMethods } from "../call/methods.ts";
import type { UnaryInvoker } from "../call/unary-invoker.ts";
import { IndeterminateError, QuorateError } from "../errors.ts";
import { checkCallOptions } from "../internal/options.ts";
import { type Header, toHeader } from "../keys/key-value.ts";
import type { CallOptions } from "../options.ts";

/** A member of the cluster. */
export interface Member {
  readonly id: bigint;
  /** Empty until the member has started. */
  readonly name: string;
  /** The URLs at which other members reach it. */
  readonly peerUrls: readonly string[];
  /** The URLs that it advertises to clients. Empty until the member has started. */
  readonly clientUrls: readonly string[];
  /** A learner replicates the log but does not vote. */
  readonly isLearner: boolean;
}

/** The membership after a request. */
export interface MemberList {
  readonly header: Header;
  readonly members: readonly Member[];
}

const toMember = (member: WireMember): Member => ({
  id: member.ID,
  name: member.name,
  peerUrls: member.peerURLs,
  clientUrls: member.clientURLs,
  isLearner: member.isLearner,
});

const toMemberList = (response: {
  header: ResponseHeader | undefined;
  members: readonly WireMember[];
}): MemberList => ({
  header: toHeader(response.header),
  members: response.members.map(toMember),
});

/** Lists and changes the cluster membership. Available as `client.cluster`. */
export class Cluster {
  readonly #invoker: UnaryInvoker;

  /** @internal */
  constructor(invoker: UnaryInvoker) {
    this.#invoker = invoker;
  }

  /**
   * Lists the members (`MemberList`). Linearizable by default; with `serializable` the member returns its local view,
   * which needs no quorum.
   */
  async list(options: { readonly serializable?: boolean | undefined } & CallOptions = {}): Promise<MemberList> {
    const request = { linearizable: !(options.serializable ?? false) };
    return toMemberList(
      await this.#invoker.unary(clusterMethods.memberList, request, checkCallOptions(options, ["serializable"])),
    );
  }

  /**
   * Adds a member (`MemberAdd`), which must then be started with `--initial-cluster-state existing`. With `isLearner`
   * it does not vote until it is promoted. Returns the new member and the full list.
   *
   * @throws {QuorateError} `ALREADY_EXISTS` if a peer URL is in use; `UNAVAILABLE` or `FAILED_PRECONDITION` if the
   * change would endanger the quorum.
   */
  async add(
    peerUrls: readonly string[],
    options: { readonly isLearner?: boolean | undefined } & CallOptions = {},
  ): Promise<MemberList & { readonly member: Member }> {
    const request = { peerURLs: [...peerUrls], isLearner: options.isLearner ?? false };
    const response = await this.#invoker.unary(
      clusterMethods.memberAdd,
      request,
      checkCallOptions(options, ["isLearner"]),
    );
    return { ...toMemberList(response), member: toMember(response.member!) };
  }

  /**
   * Removes a member permanently (`MemberRemove`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the member does not exist.
   */
  async remove(id: bigint, options: CallOptions = {}): Promise<MemberList> {
    return toMemberList(await this.#invoker.unary(clusterMethods.memberRemove, { ID: id }, options));
  }

  /**
   * Replaces the peer URLs of a member (`MemberUpdate`).
   *
   * @throws {QuorateError} `NOT_FOUND` if the member does not exist.
   */
  async update(id: bigint, peerUrls: readonly string[], options: CallOptions = {}): Promise<MemberList> {
    const request = { ID: id, peerURLs: [...peerUrls] };
    return toMemberList(await this.#invoker.unary(clusterMethods.memberUpdate, request, options));
  }

  /**
   * Promotes a learner to a voting member (`MemberPromote`).
   *
   * @throws {QuorateError} `FAILED_PRECONDITION` if the member is not a learner or has not caught up with the leader.
   */
  async promote(id: bigint, options: CallOptions = {}): Promise<MemberList> {
    try {
      return toMemberList(await this.#invoker.unary(clusterMethods.memberPromote, { ID: id }, options));
    } catch (cause) {
      // A follower of etcd also returns this if it has forwarded the request, and then lost the leader and its response.
      if (!(cause instanceof QuorateError) || !cause.message.startsWith("etcdserver: no leader")) throw cause;
      throw new IndeterminateError(`write outcome unknown: ${cause.message}`, { cause, endpoint: cause.endpoint });
    }
  }
}

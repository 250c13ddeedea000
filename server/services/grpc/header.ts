// Builds the ResponseHeader of every response: cluster ID, member ID, revision and Raft term.

import { WireWriter } from "../../../lib/bytes/wire-writer.ts";
import type { ResponseHeader } from "../../../proto/gen/etcdserverpb/rpc.ts";

export interface HeaderSource {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly raftTerm: () => number;
  readonly revision: () => number;
}

export class Header {
  readonly #source: HeaderSource;
  /** The encoded cluster_id and member_id fields, which never change. */
  readonly #ids: Uint8Array;

  constructor(source: HeaderSource) {
    this.#source = source;
    const writer = new WireWriter(32);
    writer.int64Field(2, source.memberId);
    writer.int64Field(1, source.clusterId);
    this.#ids = writer.finish();
  }

  /** The store's current revision. */
  get currentRevision(): number {
    return this.#source.revision();
  }

  /** Returns the header as a message object. Pass revision 0 to omit that field. */
  fields(revision: number = this.#source.revision()): ResponseHeader {
    return {
      clusterId: this.#source.clusterId,
      memberId: this.#source.memberId,
      revision: BigInt(revision),
      raftTerm: BigInt(this.#source.raftTerm()),
    };
  }

  /** Encodes the header as field 1 with a WireWriter, which writes back to front. */
  write(writer: WireWriter, revision: number): void {
    const before = writer.length;
    writer.uintField(4, this.#source.raftTerm());
    writer.uintField(3, revision);
    writer.raw(this.#ids);
    writer.header(1, writer.length - before);
  }
}

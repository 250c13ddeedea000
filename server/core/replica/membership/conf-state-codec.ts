// Encodes the Raft configuration for storage in the state machine.
import type { ConfState } from "../../raft/types.ts";

export function encodeConfState({ voters, learners }: ConfState): Uint8Array {
  const toHex = (id: bigint): string => id.toString(16);
  return Buffer.from(JSON.stringify({ voters: voters.map(toHex), learners: learners.map(toHex) }));
}

/** Does not validate the input, because the store has already verified its checksum. */
export function decodeConfState(bytes: Uint8Array): ConfState {
  const { voters, learners } = JSON.parse(Buffer.from(bytes).toString("utf8")) as Record<keyof ConfState, string[]>;
  const toId = (text: string): bigint => BigInt(`0x${text}`);
  return { voters: voters.map(toId), learners: learners.map(toId) };
}

// Encodes the Raft configuration for storage in the state machine.
import { type ConfState, unusedConfFields } from "../../raft/types.ts";

export function encodeConfState({ voters, learners }: ConfState): Uint8Array {
  const toHex = (id: bigint): string => id.toString(16);
  // The keys are in the order of Quorate 0.3, so that all members store the same row.
  const { votersOutgoing, ...rest } = unusedConfFields;
  return Buffer.from(
    JSON.stringify({ voters: voters.map(toHex), votersOutgoing, learners: learners.map(toHex), ...rest }),
  );
}

/** Does not validate the input, because the store has already verified its checksum. */
export function decodeConfState(bytes: Uint8Array): ConfState {
  const { voters, learners } = JSON.parse(Buffer.from(bytes).toString("utf8")) as Record<keyof ConfState, string[]>;
  const toId = (text: string): bigint => BigInt(`0x${text}`);
  return { voters: voters.map(toId), learners: learners.map(toId) };
}

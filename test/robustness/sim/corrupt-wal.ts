// Simulates bit rot in the WAL.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { emptyHardState, noEntryId } from "../../../server/core/raft/types.ts";
import { recoverWal } from "../../../server/core/wal/recover.ts";
import type { SimMember } from "./sim-member.ts";
import { pick } from "./world.ts";

/** Flips a random bit in the written part of the WAL. */
export function corruptWal(member: SimMember, random: SeededRandom): boolean {
  const folder = "/member/log";
  let names: string[];
  try {
    names = member.disk.list(folder).filter((name) => name.endsWith(".log"));
  } catch {
    // The member has not created its WAL yet.
    return false;
  }
  const path = `${folder}/${random.below(2) === 0 ? names.at(-1) : pick(random, names)}`;
  if (names.length === 0) return false;
  const nothing = { base: noEntryId, hardState: emptyHardState };
  const { index } = recoverWal(member.disk.copy(), folder, 0, nothing);
  const bytes = member.disk.fileBytes(path);
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end--;
  if (end <= 600) return false;
  bytes[512 + random.below(end - 512)]! ^= 1 << random.below(8);
  member.disk.replaceFile(path, bytes);
  member.damagedAfter = index.lastIndex;
  return true;
}

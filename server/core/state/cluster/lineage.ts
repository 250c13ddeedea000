// The lineage ID is the upper half of the history ID. A restore and --force-new-cluster start a new history but keep the
// lineage, so that clients can tell a successor of their cluster from an unrelated one.

/** Returns the upper 32 bits of a history ID, or of an etcd cluster ID. 0 means unknown. */
export const lineageOf = (id: bigint): number => Number(id >> 32n);

/** Returns a new history ID in the given lineage, or in a new lineage if `lineageId` is 0. */
export const historyIdIn = (lineageId: number, randomId: bigint): bigint =>
  lineageId === 0 ? randomId : (BigInt(lineageId) << 32n) | BigInt.asUintN(32, randomId);

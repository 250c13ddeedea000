// Builds a range request for a single key. `lock` and `elect` use it to print the key they created.

import type { wire } from "../../../sdk/internal.ts";
export const singleKey = (key: string): wire.RangeRequest => ({
  key: Buffer.from(key),
  rangeEnd: new Uint8Array(0),
  limit: 0n,
  revision: 0n,
  sortOrder: 0,
  sortTarget: 0,
  serializable: false,
  keysOnly: false,
  countOnly: false,
  minModRevision: 0n,
  maxModRevision: 0n,
  minCreateRevision: 0n,
  maxCreateRevision: 0n,
});

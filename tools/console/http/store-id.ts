// Names the store that a client reads. Revisions and versions mean something else after a restore, so a page of one store
// must neither stay on the screen nor write in the next.

import type { Client } from "../../../sdk/index.ts";

/** etcd keeps its cluster ID in a restore, so the replacements that keep it are counted. */
const stores = new WeakMap<Client, { clusterId: bigint | undefined; count: number }>();

/** Returns `undefined` until the client has reached the cluster. Call it before the client's first request. */
export function storeIdOf(client: Client): string | undefined {
  const store = stores.getOrInsertComputed(client, () => {
    const created = { clusterId: client.clusterId, count: 0 };
    client.on("storeReplaced", () => {
      if (client.clusterId === created.clusterId) created.count += 1;
      created.clusterId = client.clusterId;
    });
    return created;
  });
  store.clusterId = client.clusterId;
  return store.clusterId === undefined ? undefined : `${store.clusterId.toString(16)}.${store.count}`;
}

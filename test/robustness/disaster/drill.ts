// The disaster drill: the cluster is destroyed and restored while an application with default options keeps running.
import assert from "node:assert/strict";
import { Election } from "../../../recipes/index.ts";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import { LockChecker } from "./lock-checker.ts";
import { startServices } from "./services.ts";

/** A running cluster. It keeps its client URLs across restores. */
export interface Site {
  readonly clientOptions: ClientOptions;
  /** Resolves once the latest backup contains `revision`. */
  backUp(revision: bigint): Promise<void>;
  /** Stops all members and deletes their data. */
  destroy(): Promise<void>;
  /** Restores the latest backup, and resolves once the cluster serves. */
  restore(flags: readonly string[]): Promise<void>;
}

export interface DrillOptions {
  /** One entry per disaster. `same` restores the previous backup again. */
  readonly backups: readonly ["new", ...("new" | "same")[]];
  /** The TTL of the session that is partitioned from the restored cluster, and the value of --max-session-ttl. */
  readonly sessionTtlSeconds: number;
}

/** @throws LockViolation, or an error that names the recipe that did not recover. */
export async function runDrill(site: Site, { backups, sessionTtlSeconds }: DrillOptions): Promise<void> {
  const clients: Client[] = [];
  const open = async (): Promise<Client> => {
    clients.push(await connect(site.clientOptions));
    return clients.at(-1)!;
  };
  const checker = new LockChecker();
  const ttl = `${sessionTtlSeconds}s` as const;
  // These sessions outlive the drill, so only the detection of the restore can end them.
  const longSession = { session: { ttl: "1h" } } as const;
  try {
    const client = await open();
    const statuses = new Set<string>();
    let followed = 0;
    client.on("state", (status) => statuses.add(status)).on("storeReplaced", () => followed++);
    const services = await startServices(client);
    for (const [round, backup] of backups.entries()) {
      await services.block();
      if (backup === "new") {
        const released = await checker.acquire(client, "locks/released", longSession);
        await site.backUp((await client.kv.put("config/color", "saved")).revision);
        await released.release();
      }

      // The restore undoes everything from here on.
      await client.kv.put("config/color", "undone");
      await services.shows("undone");
      for (let count = 0; count < 20; count++) await (await checker.acquire(client, "locks/busy")).release();
      const held = await checker.acquire(client, "locks/held", longSession);
      const leadership = await new Election(client, "leader", longSession).campaign("a");
      const partitioned = await open();
      await checker.acquire(partitioned, "locks/partitioned", { session: { ttl } });
      await site.destroy();
      partitioned.setEndpoints(["http://127.0.0.1:1"]);
      await site.restore([`--max-session-ttl=${ttl}`]);

      const newcomer = await open();
      for (const name of ["locks/partitioned", "locks/busy", "locks/released"])
        await (await checker.acquire(newcomer, name)).release();
      await waitFor("the client follows the restore", () => followed === round + 1, 120_000);
      assert.deepEqual([held.state, leadership.state], ["lost", "lost"]);
      await (await checker.acquire(client, "locks/held")).release();
      await services.shows("saved");
      await services.verify(newcomer);
      await newcomer.close();
    }
    assert(!statuses.has("rejected"));
  } finally {
    await Promise.all(clients.map((client) => client.close({ revokeLeases: false })));
  }
}

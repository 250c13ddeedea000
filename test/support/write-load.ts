// Writes unique keys in the background, for checking afterwards that a cluster kept every acknowledged write.
import assert from "node:assert/strict";
import { type Client, connect, QuorateError } from "../../sdk/index.ts";
import { sleep, waitFor } from "./wait.ts";

export class WriteLoad {
  readonly #client: Promise<Client>;
  readonly #acknowledged: string[] = [];
  readonly #done: Promise<void>;
  #isStopped = false;

  constructor(endpoints: readonly string[]) {
    this.#client = connect({ endpoints: [...endpoints] });
    this.#done = this.#run();
  }

  async #run(): Promise<void> {
    const client = await this.#client;
    for (let count = 0; !this.#isStopped; count++) {
      try {
        await client.kv.put(`load/${count}`, "value");
        this.#acknowledged.push(`load/${count}`);
      } catch (error) {
        if (!(error instanceof QuorateError)) throw error;
      }
      await sleep(30);
    }
  }

  /** Resolves once further writes have been acknowledged. */
  async progress(): Promise<void> {
    const count = this.#acknowledged.length + 2;
    await waitFor("the cluster accepts writes", () => this.#acknowledged.length >= count, 60_000, 20);
  }

  /** Stops writing, and checks that each endpoint has all acknowledged writes. */
  async verify(endpoints: readonly string[]): Promise<void> {
    await this.close();
    for (const endpoint of endpoints) {
      await using client = await connect({ endpoints: [endpoint] });
      const keys = new Set<string>();
      for await (const { key } of client.kv.scan({ prefix: "load/" })) keys.add(key);
      assert.deepEqual(
        this.#acknowledged.filter((key) => !keys.has(key)),
        [],
        `writes missing at ${endpoint}`,
      );
    }
  }

  async close(): Promise<void> {
    this.#isStopped = true;
    await (await this.#client).close();
    await this.#done;
  }
}

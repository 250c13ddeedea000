// Runs a test that needs an empty store against our in-memory member and against a real etcd, if there is one.
import { type TestContext, test } from "node:test";
import { FaultProxy } from "../../server/testing/fault-proxy.ts";
import { startTestServer } from "../../server/testing/index.ts";
import { fastArgs } from "../sdk/harness.ts";
import { isEtcdOnly, type Target, targets } from "./server-under-test.ts";

export interface Store extends AsyncDisposable {
  readonly endpoint: string;
  /** Closes all connections, or with `silence` holds their traffic, until `heal()`. */
  partition(options?: { readonly as: "silence" }): void;
  heal(): void;
}

async function startEtcd(target: Target): Promise<Store> {
  const server = await target.start({ args: fastArgs });
  const gate = await FaultProxy.open();
  gate.setUpstream(server.endpoint);
  return {
    endpoint: gate.url,
    partition: (options) => gate.setRule({ isHeld: options !== undefined, isReset: options === undefined }),
    heal: () => gate.setRule({ isHeld: false, isReset: false }),
    async [Symbol.asyncDispose]() {
      await gate.close();
      await server.kill();
      await server.dispose();
    },
  };
}

/** Defines one test per store. The store is stopped when `body` settles. */
export function testEachStore(title: string, body: (store: Store, t: TestContext) => Promise<void>): void {
  for (const target of targets().filter(({ name }) => name === "etcd" || !isEtcdOnly)) {
    test(`${title} (${target.name})`, async (t) => {
      await using store = await (target.name === "etcd" ? startEtcd(target) : startTestServer());
      await body(store, t);
    });
  }
}

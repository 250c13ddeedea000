// Runs a test that needs an empty store against our in-memory member and against a real etcd.
import { type TestContext, test } from "node:test";
import { FaultProxy } from "../../server/testing/fault-proxy.ts";
import { startTestServer } from "../../server/testing/index.ts";
import { fastArgs } from "../sdk/harness.ts";
import { requires } from "./requirements.ts";
import { etcdTarget, isEtcdOnly } from "./server-under-test.ts";

export interface Store extends AsyncDisposable {
  readonly endpoint: string;
  /** Closes all connections, or with `silence` holds their traffic, until `heal()`. */
  partition(options?: { readonly as: "silence" }): void;
  heal(): void;
}

async function startEtcd(): Promise<Store> {
  const server = await etcdTarget().start({ args: fastArgs });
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
  const runOn = (start: () => Promise<Store>) => async (t: TestContext) => {
    await using store = await start();
    await body(store, t);
  };
  if (!isEtcdOnly) test(`${title} (quorate)`, runOn(startTestServer));
  test(`${title} (etcd)`, requires("etcd"), runOn(startEtcd));
}

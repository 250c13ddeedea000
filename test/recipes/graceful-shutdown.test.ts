// Tests of gracefulShutdown with requests in flight, with and without the cluster.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";
import { gracefulShutdown } from "../../recipes/index.ts";
import { repositoryRoot } from "../support/paths.ts";
import { launchNode } from "../support/process.ts";
import { TcpProxy } from "../support/tcp-proxy.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget } from "./support.ts";

const program = join(repositoryRoot, "dist", "test", "recipes", "orderly-service.js");

eachTarget((world) => {
  for (const isAway of [false, true]) {
    test(`an in-flight request completes before exit${isAway ? " while the cluster is unavailable" : ""}`, async () => {
      const direct = await world.connect();
      const service = `${world.prefix()}s`;
      await using proxy = await TcpProxy.start(world.server.endpoint);
      const instance = launchNode([program, proxy.endpoint, service], { ipc: true });
      const { child } = instance;
      try {
        const [port] = (await once(child, "message")) as [number];
        const request = fetch(`http://127.0.0.1:${port}`).then(async (response) => response.text());
        await once(child, "message");
        if (isAway) await proxy.refuse();
        child.kill("SIGTERM");
        await waitFor("nothing new is taken", async () => {
          // Requests accepted before the listener closes must complete too.
          const signal = AbortSignal.timeout(50);
          return fetch(`http://127.0.0.1:${port}`, { signal }).then(
            () => false,
            (error: Error) => error.name !== "TimeoutError",
          );
        });
        if (!isAway) assert.equal(await direct.kv.count({ prefix: service }), 0);
        child.send("answer");
        assert.equal(await request, "answered");
        assert.deepEqual(await instance.closed, [0, null], instance.stderr);
        const errors = instance.stderr;
        assert.equal(/no confirmation from the cluster/.test(errors), isAway, errors);
      } finally {
        child.kill("SIGKILL");
      }
    });
  }
});

test("shutdown runs once, reports failed steps, continues and respects the grace period", async () => {
  const codes: number[] = [];
  const done: string[] = [];
  const exit = (code: number): void => void codes.push(code);
  const warnings: string[] = [];
  const onWarning = ({ name, message }: Error): void => {
    if (name === "QuorateShutdownWarning") warnings.push(message);
  };
  process.on("warning", onWarning);
  try {
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const failing = (): never => {
      throw new Error("stuck");
    };
    using ending = gracefulShutdown({ servers: [server, failing], resources: [() => done.push("released")], exit });
    const first = ending.shutdown();
    assert(ending.signal.aborted);
    assert.deepEqual([await first, await ending.shutdown()], [1, 1]);
    assert.deepEqual([codes, done, server.listening], [[1], ["released"], false]);
    using endless = gracefulShutdown({ servers: [() => new Promise(() => undefined)], gracePeriod: 20, exit });
    assert.equal(await endless.shutdown(), 1);
    await waitFor("both are told", () => warnings.length === 2);
    assert.match(
      warnings.join("\n"),
      /failed to close a server: stuck\nshutdown did not finish within the grace period of 20 ms/,
    );
  } finally {
    process.off("warning", onWarning);
  }
});

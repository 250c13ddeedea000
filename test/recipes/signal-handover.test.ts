// What a service does around an application's own signal handler. test/e2e/hosts compares whole programs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Mutex } from "../../recipes/index.ts";
import { connect } from "../../sdk/index.ts";
import { launchNode } from "../support/process.ts";
import { quorateTarget } from "../support/server-under-test.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget } from "./support.ts";

/** Runs `body` with `connect(options)`, `listen()` and `send(signal)`. The timer `busy` keeps the process alive. */
async function run(endpoint: string, body: string) {
  const source = `
    import { once } from "node:events";
    import { createServer } from "node:http";
    import { setTimeout as sleep } from "node:timers/promises";
    import { acquireLocks, Barrier, connectService, Election, Mutex, Registry } from ${JSON.stringify(new URL("../../recipes/index.js", import.meta.url))};
    const connection = { endpoints: "${endpoint}", connectTimeout: "60s" };
    const connect = (options) => connectService({ connection, gracePeriod: "10m", session: { ttl: "600s" }, ...options });
    const listen = () => createServer((_, response) => response.end("served")).listen(0, "127.0.0.1");
    const send = (signal = "SIGTERM") => process.kill(process.pid, signal);
    const busy = setInterval(() => {}, 1000);
    ${body}`;
  await using app = launchNode(["--input-type=module", "-e", source], { timeoutMs: 120_000, stopSignal: "SIGKILL" });
  const [status, signal] = await app.closed;
  return { result: [status ?? signal, app.stdout], stderr: app.stderr };
}

const cases: Record<string, [body: string, exit: number | string, stdout: string, stderr?: RegExp]> = {
  "the handler runs after the deregistration and the workers": [
    `const quorate = await connect({ name, drainDelay: 0 });
    process.on("SIGTERM", () => (console.log(quorate.registration.state), process.exit(5)));
    quorate.addWorker(() => sleep(50).then(() => console.log("worker")));
    await quorate.serve(listen());
    send();`,
    5,
    "worker\nclosed\n",
  ],
  "a listener that stops nothing leaves the server and the resources to the service": [
    `const quorate = await connect({ gracePeriod: "8s" });
    process.on("SIGTERM", () => clearInterval(busy));
    quorate.addResource(() => console.log("resource"));
    await quorate.serve(listen().on("close", () => console.log("server")));
    send();`,
    0,
    "server\nresource\n",
  ],
  "after the grace period, the leader, server and resources stop, but not the application or its client": [
    `const quorate = await connect({ gracePeriod: "2s" });
    const server = listen();
    await quorate.serve(server);
    process.on("SIGTERM", () => {});
    const closed = new Promise((resolve) => quorate.addResource(() => resolve()));
    await new Election(quorate.client, name).lead("me", ({ signal }) => (send(), once(signal, "abort")));
    await closed;
    await new Mutex(quorate.client, name).runExclusive(() => console.log("listening", server.listening));
    server.close((error) => process.exit(error ? 9 : 0));`,
    0,
    "listening false\n",
    /the process still runs 2000 ms after another listener received SIGTERM/,
  ],
  "a worker that hangs does not cut off the application's callback": [
    `const quorate = await connect({ gracePeriod: "1s" });
    quorate.addWorker(() => new Promise(() => {}));
    await new Mutex(quorate.client, name).runExclusive(async ({ signal }) => {
      send();
      await once(process, "SIGTERM");
      console.log("aborted", signal.aborted);
    });
    process.exit(0);`,
    1,
    "aborted false\n",
    /failed to stop workers\[0\]/,
  ],
  "a signal that is raised again waits neither for a stream nor for a callback": [
    `const quorate = await connect();
    const server = createServer((_, response) => response.write("event"));
    await quorate.serve(server.listen(0, "127.0.0.1"));
    quorate.addResource(() => console.log("resource"));
    (await fetch("http://127.0.0.1:" + server.address().port)).text();
    process.once("SIGTERM", () => (server.close(), send()));
    new Mutex(quorate.client, name).runExclusive(() => new Promise(() => send()));`,
    "SIGTERM",
    "resource\n",
    /exits during the callback of lock/,
  ],
  "a listener that only passes the signal on lets a callback finish": [
    `const { client } = await connect();
    process.once("SIGTERM", () => send());
    await new Mutex(client, name).runExclusive(({ signal }) => (send(), sleep(1500, "finished", { signal }).then(console.log)));`,
    "SIGTERM",
    "finished\n",
  ],
  "a callback may wait for a watch": [
    `const { client } = await connect();
    process.on("SIGTERM", () => (clearInterval(busy), setTimeout(() => client.kv.put(name, "event"), 200).unref()));
    await new Mutex(client, name).runExclusive(async ({ signal, token }) => {
      send();
      await client.watch(name, { startRevision: token }).next();
      console.log("aborted", signal.aborted);
    });`,
    0,
    "aborted false\n",
  ],
  "the error of a handler is an uncaught exception": [
    `await connect();
    process.on("unhandledRejection", () => process.exit(9)).on("SIGTERM", () => JSON.parse("{"));
    send();`,
    1,
    "",
    /SyntaxError/,
  ],
  "a client that closes while it connects to a hung member lets the process exit": [
    `const hung = (await import("node:net")).createServer((socket) => socket.on("error", () => {}).unref());
    await once(hung.listen(0, "127.0.0.1").unref(), "listening");
    const { client } = await connect();
    for (let turns = 0; turns < 80; turns++) {
      const clone = client.clone({ endpoints: "127.0.0.1:" + hung.address().port });
      const connecting = Promise.allSettled([clone.waitForReady()]);
      for (let turn = 0; turn < turns >> 1; turn++) await (turns % 2 ? null : new Promise(process.nextTick));
      await clone.close();
      await connecting;
      await sleep(1);
    }
    clearInterval(busy);`,
    0,
    "",
  ],
  "a second signal reaches the handler at once": [
    `const quorate = await connect({ drainDelay: "5m" });
    process.on("SIGTERM", () => process.exit(6));
    setInterval(send, 100);`,
    6,
    "",
    /exits during the shutdown/,
  ],
  "a signal that npm repeats reaches the handler once": [
    `process.on("SIGINT", () => (console.log("handler"), clearInterval(busy)));
    await connect();
    process.emit("SIGINT");
    process.emit("SIGINT");`,
    0,
    "handler\n",
  ],
  "process.exit starts to close the resources, and reports that it does not wait": [
    `const quorate = await connect({ signals: ["SIGTERM"] });
    await quorate.serve({ port: 1 });
    quorate.addResource(() => console.log("resource"));
    process.on("SIGTERM", () => sleep(200).then(() => process.exit(143)));
    send();`,
    143,
    "resource\n",
    /exits without waiting for resources\[0\]/,
  ],
  "the option signals exits beside another listener": [
    'await connect({ signals: ["SIGTERM"] }); process.on("SIGTERM", () => console.log("handler")); send();',
    0,
    "handler\n",
  ],
  "an application's own SIGUSR2 stops nothing": [
    `const quorate = await connect();
    process.on("SIGUSR2", () => console.log("rotated"));
    for (const _ of [1, 2]) await (send("SIGUSR2"), once(process, "SIGUSR2"));
    console.log(quorate.state);
    send();`,
    0,
    "rotated\nrotated\nrunning\n",
  ],
  "closing the last service restores the listeners of the process": [
    `const list = () => process.eventNames().flatMap((event) => process.rawListeners(event));
    process.on("SIGTERM", () => {}).once("SIGTERM", () => {});
    const before = list();
    for (const quorate of [await connect(), await connect()]) await quorate.close();
    const after = list();
    process.exit(after.length === before.length && after.every((listener, at) => listener === before[at]) ? 0 : 9);`,
    0,
    "",
  ],
};

/** Waits that may never end, each with whether it keeps the process alive for the grace period. */
const waits = {
  "new Election(client, name).lead('me', () => {}, options)": false,
  "new Mutex(client, name).acquire(options)": true,
  "new Barrier(client, name + '-barrier').wait(options)": true,
  "acquireLocks([new Mutex(client, name)], options)": true,
  "(await new Registry(client).resolve('absent')).waitForEndpoints(options)": true,
};
for (const [wait, hasGracePeriod] of Object.entries(waits)) {
  for (const options of ["{}", "{ timeout: '1h' }"]) {
    cases[`the process exits during ${wait.replace("options", options)}`] = [
      `const other = (await connect({ signals: [] })).client;
      await new Election(other, name).campaign("other");
      await new Barrier(other, name + "-barrier").hold();
      const { client } = await connect(${hasGracePeriod ? '{ gracePeriod: "2s" }' : ""});
      process.on("SIGTERM", () => clearInterval(busy));
      send();
      await ${wait.replace("options", options)}.catch(() => console.log("rejected"));`,
      0,
      "rejected\n",
      hasGracePeriod ? /the process still runs/ : /^$/,
    ];
  }
}

eachTarget(
  (world) => {
    for (const [title, [body, exit, stdout, warning = /^$/]] of Object.entries(cases)) {
      test(title, async () => {
        const { result, stderr } = await run(world.server.endpoint, `const name = "${world.prefix()}app"; ${body}`);
        assert.deepEqual(result, [exit, stdout], stderr);
        assert.match(stderr, warning);
      });
    }
  },
  { isAlone: true },
);

test("an exit frees the locks, unless their session has declined crash detection", async () => {
  await using server = await quorateTarget().start();
  await using client = await connect(server.endpoint);
  const acquire = 'await new Mutex(client, "freed").acquire();';
  const fastify = `
    const app = (await import("fastify")).default();
    const { fastifyQuorate: plugin } = await import(${JSON.stringify(new URL("../../recipes/fastify/index.js", import.meta.url))});
    await app.register(plugin, { connection, session: { ttl: "600s" } });
    await new Mutex(app.quorate.client, "freed").acquire();`;
  for (const [ending, exit] of [
    [`${acquire} process.on("SIGTERM", () => process.exit(0)); send();`, 0],
    [`process.on("SIGTERM", async () => { ${acquire} process.exit(0); }); send();`, 0],
    [`${fastify} process.on("SIGTERM", () => process.exit(0)); send();`, 0],
    ['await new Mutex(client, "freed").runExclusive(() => new Promise(() => send("SIGUSR2")));', "SIGUSR2"],
  ] as const) {
    await client.kv.delete({ prefix: "kept/" });
    const { result, stderr } = await run(
      server.endpoint,
      `const declining = await connect({ session: { ttl: "600s", revokeOnDisconnect: false } });
      await new Promise((held) => new Mutex(declining.client, "kept").runExclusive(() => new Promise(() => held())));
      const { client } = await connect();
      ${ending}`,
    );
    assert.deepEqual(result, [exit, ""], stderr);
    await waitFor("the lock is free", async () => (await client.kv.count({ prefix: "freed/" })) === 0);
    await assert.rejects(new Mutex(client, "kept").acquire({ timeout: 200 }), { name: "TimeoutError" });
  }
});

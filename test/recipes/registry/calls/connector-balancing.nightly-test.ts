// Runs generated deploys and failures under the agents of `createConnector`, and checks where each request goes.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import axios from "axios";
import { Registry, type Resolver } from "../../../../recipes/index.ts";
import { TestPki } from "../../../server/transport/support/certificates.ts";
import { fc } from "../../../support/fast-check.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { listen, tally } from "../backends.ts";

using pki = new TestPki();
const authority = pki.authority("test");
const { certPem: cert, keyPem: key } = authority.issue({ hosts: ["billing"] });

const clients = {
  async node(url: string, agent: http.Agent): Promise<string> {
    const request = (url.startsWith("https:") ? https : http).request(url, { agent, method: "POST" });
    return text((await once(request.end(), "response"))[0]);
  },
  axios: async (url: string, agent: http.Agent): Promise<string> =>
    (await axios.post(url, "", { httpAgent: agent, httpsAgent: agent, proxy: false })).data,
};

/** Responds with its name, and never closes a connection by itself. Requests for `/hold` wait in `held`. */
async function startInstance(scheme: string, name: string, held: (() => void)[]) {
  const server = scheme === "https" ? https.createServer({ cert, key }) : http.createServer();
  server.keepAliveTimeout = 0;
  server.on("request", ({ url }, response) =>
    url === "/hold" ? held.push(() => response.end(name)) : response.end(name),
  );
  const sockets: Socket[] = [];
  server.on("connection", (socket: Socket) => sockets.push(socket));
  return { ...(await listen(server)), name, sockets };
}

const settings = fc.record({
  scheme: fc.constantFrom("http", "https"),
  client: fc.constantFrom("node", "axios"),
  keepAlive: fc.constantFrom(true, true, false),
  maxSockets: fc.constantFrom(1, 2, Infinity),
  steps: fc.array(fc.tuple(fc.constantFrom("add", "leave", "dead"), fc.integer({ min: 1, max: 3 })), { maxLength: 4 }),
});

eachTarget((world) => {
  test("requests take turns by weight, reuse connections, and avoid instances that have left", async (t) => {
    const registry = new Registry(await world.connect());
    const { mock } = t.mock.method(registry, "createResolver");
    const property = fc.property(settings, async ({ scheme, client, keepAlive, maxSockets, steps }) => {
      const service = `${world.prefix()}billing`;
      await using connector = registry.createConnector({
        serviceHosts: { billing: service },
        tls: { ca: authority.certPem },
        connectTimeout: Infinity,
        ejection: { duration: "1h" },
        agent: { keepAlive, maxSockets, timeout: 0 },
      });
      const agent = scheme === "https" ? connector.httpsAgent : connector.httpAgent;
      const call = (path = "/") => clients[client](`${scheme}://billing${path}`, agent);
      const held: (() => void)[] = [];
      const started: Awaited<ReturnType<typeof startInstance>>[] = [];
      const add = async (weight: number) => {
        const instance = await startInstance(scheme, `i${started.length}`, held);
        started.push(instance);
        return {
          ...instance,
          weight,
          registration: await registry.register({ service, address: instance.address, weight }),
        };
      };
      try {
        const listed = [await add(1), await add(1), await add(1)];
        await call();
        const resolver = mock.calls.at(-1)!.result as Resolver;
        for (const [index, [action, number]] of [["add", 1] as const, ...steps].entries()) {
          // The change happens while requests are in flight, and others wait for their turn.
          const inFlight = Array.from({ length: Math.min(maxSockets, 2) }, () => call("/hold"));
          await waitFor("the requests arrive", () => held.length === inFlight.length);
          const queued = maxSockets === Infinity ? [] : [call(), call(), call()];
          const changing = once(resolver, "change");
          const left =
            action === "leave" && listed.length > 1 ? listed.splice(number % listed.length, 1)[0] : undefined;
          if (left !== undefined) await left.registration.close();
          else if (action === "dead") await registry.register({ service, address: `127.0.0.${index + 1}:1` });
          else listed.push(await add(number));
          await changing;
          for (const respond of held.splice(0)) respond();
          await Promise.all(inFlight);
          for (const name of await Promise.all(queued)) assert.notEqual(name, left?.name);
          await waitFor("its connections close", () => left?.sockets.every(({ destroyed }) => destroyed) ?? true);

          const total = listed.reduce((sum, { weight }) => sum + weight, 0);
          await tally(2 * total, call);
          const before = listed.map(({ sockets }) => sockets.length);
          const counts = await tally(5 * total, call);
          assert.deepEqual(Object.keys(counts).sort(), listed.map(({ name }) => name).sort());
          for (const [at, { name, weight, sockets }] of listed.entries()) {
            assert(Math.abs(counts[name]! - 5 * weight) <= 2, `${name} of weight ${weight} got ${counts[name]}`);
            assert.equal(sockets.length - before[at]!, keepAlive ? 0 : counts[name]);
          }
        }
        agent.destroy();
        await waitFor("all connections close", () =>
          started.flatMap(({ sockets }) => sockets).every((s) => s.destroyed),
        );
        await waitFor("no listener is left", () => resolver.listenerCount("change") === 0);
      } finally {
        for (const instance of started) instance[Symbol.dispose]();
      }
    });
    await fc.assert(property, { numRuns: 15, endOnFailure: true });
  });

  test("the unused connection of an aborted request does not outlive its instance", async (t) => {
    const [registry, service] = [new Registry(await world.connect()), `${world.prefix()}billing`];
    await using connector = registry.createConnector({ serviceHosts: { billing: service }, agent: { timeout: 0 } });
    const agent = connector.httpAgent;
    const instance = await startInstance("http", "old", []);
    t.after(() => instance[Symbol.dispose]());
    const registration = await registry.register({ service, address: instance.address });
    await clients.node("http://billing/", agent);
    await once(http.get("http://billing/", { agent, signal: AbortSignal.abort() }), "error");
    await registration.close();
    await waitFor("its connections close", () => instance.sockets.every(({ destroyed }) => destroyed));
    await assert.rejects(clients.node("http://billing/", agent), { code: /NO_INSTANCES/ });
  });
});

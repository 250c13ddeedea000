// Clients that pass a signal of their own to `fetch` by name, while an instance hangs or is only slow.
import assert from "node:assert/strict";
import { once } from "node:events";
import type { RequestListener, ServerResponse } from "node:http";
import { createRequire } from "node:module";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { Registry, type ServiceFetch } from "../../recipes/index.ts";
import { installPackages } from "../support/npm-packages.ts";
import { sleep, waitFor } from "../support/wait.ts";
import { deadAddress, inOrder, registerAll, startHttp, tally } from "./backends.ts";
import { eachTarget } from "./support.ts";

const packages = [
  "ky@1.14.0",
  "@trpc/client@11.25.2",
  "@trpc/server@11.25.2",
  "openapi-fetch@0.17.0",
  "@apollo/client@4.3.8",
  "graphql@16.16.0",
  "rxjs@7.8.2",
];
const load = createRequire(join(await installPackages(packages), "index.js"));
const [ky, trpc, openapi, apollo] = ["ky", "@trpc/client", "openapi-fetch", "@apollo/client"].map((name) => load(name));

const url = "http://billing/";
const respond: RequestListener = (request, response) => {
  const body = request.url!.includes("batch") ? [{ result: { data: "ok" } }] : { data: { status: "ok" } };
  response.setHeader("content-type", "application/json").end(JSON.stringify(body));
};

async function queryApollo(options: object): Promise<string> {
  const link = new apollo.HttpLink({ uri: url, ...options });
  const client = new apollo.ApolloClient({ link, cache: new apollo.InMemoryCache() });
  return (await client.query({ query: apollo.gql("{ status }") })).data.status;
}

const reads: Record<string, (fetch: ServiceFetch) => Promise<string>> = {
  ky: async (fetch) => (await ky.default(url, { fetch, timeout: false }).json()).data.status,
  tRPC: (fetch) => trpc.createTRPCClient({ links: [trpc.httpBatchLink({ url, fetch })] }).status.query(),
  "openapi-fetch": async (fetch) => (await openapi.default({ baseUrl: url, fetch }).GET("/")).data.data.status,
  "Apollo with GET": (fetch) => queryApollo({ fetch, useGETForQueries: true }),
  "Apollo with POST": (fetch) => queryApollo({ fetch }),
  "an idempotent POST": async (fetch) => {
    const response = await fetch(new Request(url), { method: "POST", idempotent: true });
    return JSON.parse(await response.text()).data.status;
  },
};

eachTarget((world) => {
  /** Calls go to the instances in this order. A string is an address. */
  async function setUp(t: TestContext, ...instances: readonly (RequestListener | string)[]): Promise<ServiceFetch> {
    const start = async (listener: RequestListener): Promise<string> => {
      const server = await startHttp(listener);
      t.after(server[Symbol.dispose]);
      return server.address;
    };
    const addresses = await Promise.all(instances.map((each) => (typeof each === "string" ? each : start(each))));
    const [registry, namePrefix] = [new Registry(await world.connect()), world.prefix()];
    await registerAll(registry, `${namePrefix}billing`, ...addresses);
    const ejection = { duration: "1h", maxDuration: "1h" } as const;
    return registry.createFetch({ namePrefix, strategy: inOrder, ejection, connectionAttemptDelay: "1m" });
  }

  // These wait for the default attempt timeout of 10 s, at the same time.
  describe("a silent instance", { concurrency: true, timeout: 60_000 }, () => {
    test("is ejected after three timeouts of ky", async (t) => {
      const fetch = await setUp(t, (request, response) => request.method === "GET" && response.end(), respond);
      // Loads the list of instances, which could otherwise use up one of the timeouts.
      await fetch(url);
      const call = (timeout: number | false) =>
        ky.default.post(url, { fetch, timeout }).then(
          () => "ok",
          ({ name }: Error) => name,
        );
      assert.deepEqual(await tally(3, () => call(5000)), { TimeoutError: 3 });
      assert.equal(await call(false), "ok");
    });

    for (const [name, read] of Object.entries(reads)) {
      test(`leaves a read of ${name} to another instance`, async (t) => {
        let silent: ServerResponse | undefined;
        const fetch = await setUp(t, (_, response) => (silent = response), deadAddress(), respond);
        assert.equal(await read(fetch), "ok");
        await waitFor("the first request is canceled", () => silent!.destroyed);
      });
    }

    for (const outcome of [202, 204, 302, 404, 409, 500, 503, "reset", "hang"] as const) {
      test(`completes a long poll whose hedge ends with ${outcome}`, async (t) => {
        const responses: ServerResponse[] = [];
        const keep: RequestListener = (_, response) => responses.push(response);
        const polling = (await setUp(t, keep, keep, keep))(new Request(url));
        await waitFor("the hedge arrives", () => responses.length === 2);
        const [first, hedge] = responses as [ServerResponse, ServerResponse];
        if (outcome === "reset") hedge.destroy();
        else if (outcome !== "hang") hedge.writeHead(outcome).end();
        await sleep(1000);
        first.end("event");
        assert.deepEqual([await (await polling).text(), responses.length], ["event", 2]);
        await waitFor("the hedge has ended", () => hedge.destroyed || hedge.writableEnded);
      });
    }

    for (const status of [400, 409, 410, 429]) {
      const results = [
        [200, "200 event"],
        [204, "204 "],
        [404, `${status} first`],
        ["reset", `${status} first`],
        ["abort", "AbortError"],
      ] as const;
      for (const [outcome, expected] of results) {
        test(`rejects a long poll with ${status}, and its hedge ends with ${outcome}`, async (t) => {
          const responses: ServerResponse[] = [];
          const keep: RequestListener = (_, response) => responses.push(response);
          const caller = new AbortController();
          const polling = (await setUp(t, keep, keep))(url, { signal: caller.signal }).then(
            async (response) => `${response.status} ${await response.text()}`,
            ({ name }: Error) => name,
          );
          await waitFor("the hedge arrives", () => responses.length === 2);
          const [first, hedge] = responses as [ServerResponse, ServerResponse];
          // The socket closes only after the caller has read the response.
          first.socket!.end(`HTTP/1.1 ${status} Rejected\r\ncontent-length: 5\r\n\r\nfirst`);
          await once(first, "close");
          if (outcome === "abort") caller.abort();
          else if (outcome === "reset") hedge.destroy();
          else hedge.writeHead(outcome).end("event");
          assert.equal(await polling, expected);
        });
      }
    }

    test("is the only one to receive a POST that may not be a GraphQL query", async (t) => {
      const pending: ServerResponse[] = [];
      const fetch = await setUp(t, (_, response) => pending.push(response), respond);
      const headers = { accept: "application/graphql-response+json" };
      const queries = ["mutation { pay }", "query A { a } mutation B { pay }", "subscription { a }", "", 1, undefined];
      const bodies = [
        ...queries.map((query) => ({ query })),
        [{ query: "{ a }" }, { query: "mutation { pay }" }],
        null,
      ];
      const inits = [
        ...bodies.map((body) => ({ headers, body: JSON.stringify(body) })),
        { headers, body: "{" },
        { headers, body: '{"query":"{ a }"}', idempotent: false },
        { body: '{"query":"{ a }"}' },
      ];
      const calls = inits.map(async (init) => (await fetch(new Request(url), { method: "POST", ...init })).text());
      await waitFor("all arrive", () => pending.length === inits.length);
      await sleep(12_000);
      for (const response of pending) response.end("once");
      assert.deepEqual(new Set(await Promise.all(calls)), new Set(["once"]));
    });

    test("is the only one to receive a read while it serves other calls", async (t) => {
      let report: ServerResponse | undefined;
      const fetch = await setUp(
        t,
        (_, response) => (report === undefined ? (report = response) : response.end()),
        respond,
      );
      const reading = fetch(new Request(url));
      await waitFor("it arrives", () => report !== undefined);
      for (let count = 0; count < 24; count++) await Promise.all([fetch(url), sleep(500)]);
      report!.end("report");
      assert.equal(await (await reading).text(), "report");
    });
  });
});

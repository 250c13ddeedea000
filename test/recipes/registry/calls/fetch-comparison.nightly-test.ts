// Apart from choosing an instance, `fetch` by name behaves as the global fetch. Both make the same generated calls.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import type { RequestListener, ServerResponse } from "node:http";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { inspect, isDeepStrictEqual } from "node:util";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { brotliCompressSync, deflateRawSync, deflateSync, gzipSync } from "node:zlib";
import { Registry } from "../../../../recipes/index.ts";
import { ResponseBody } from "../../../../recipes/registry/calls/response-body.ts";
import { fc } from "../../../support/fast-check.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { registerAll, startHttp } from "../backends.ts";

setFlagsFromString("--expose-gc");
const collectGarbage = runInNewContext("gc") as () => void;

type Table<T> = Readonly<Record<string, T>>;
/** One of the two functions, with the origin at which it reaches the server. */
type Side = { readonly fetch: typeof fetch; readonly origin: string };
type Case = readonly [name: string, run: (side: Side) => Promise<unknown>];

const { entries, keys } = Object;
const large = randomBytes(300_000);
const zipped = gzipSync(large);
/** More than is buffered for retries. */
const parts = Array.from({ length: 3 }, () => Buffer.alloc(600_000, "x"));
const digest = (bytes: Uint8Array | string): string => createHash("sha1").update(bytes).digest("hex");
const encoded = (encoding: string, body: Buffer) => (response: ServerResponse) =>
  response.setHeader("content-encoding", encoding).end(body);

const finite: Table<(response: ServerResponse) => unknown> = {
  empty: (response) => response.end(),
  small: (response) => response.setHeader("set-cookie", ["a=1", "b=2"]).end("small"),
  large: (response) => response.end(large),
  chunked: (response) => response.write("first", () => response.end(large)),
  noContent: (response) => response.writeHead(204).end(),
  notModified: (response) => response.writeHead(304).end(),
  noLocation: (response) => response.writeHead(302).end("nowhere"),
  badGateway: (response) => response.writeHead(502, "Custom").end(large),
  gzip: encoded("gzip", zipped),
  deflate: encoded("deflate", deflateSync("deflate")),
  rawDeflate: encoded("deflate", deflateRawSync(large)),
  emptyDeflate: encoded("deflate", Buffer.alloc(0)),
  twoEncodings: encoded("deflate, GZIP", gzipSync(deflateRawSync("both"))),
  unusualStatus: (response) => response.writeHead(999, "Denied").end("denied"),
  brotli: encoded("br", brotliCompressSync("brotli")),
  unknownEncoding: encoded("other", large),
  reset: (response) => response.destroy(),
  json: (response) => response.setHeader("content-type", "application/json").end('\ufeff{"a":"ü"}'),
  invalidText: (response) => response.end(Buffer.of(0x61, 0xff, 0xc3)),
  form: (response) => response.setHeader("content-type", "application/x-www-form-urlencoded").end("a=1&b=2"),
};
const endless: typeof finite = {
  endlessSmall: (response) => response.write("part"),
  endlessLarge: (response) => response.write(large),
  endlessGzip: (response) => response.setHeader("content-encoding", "gzip").write(zipped.subarray(0, -100)),
};

const readers: Table<(response: Response) => Promise<unknown>> = {
  read: async (response) => digest(new Uint8Array(await response.arrayBuffer())),
  streamed: async ({ body }) => body && digest(await buffer(body)),
  piped: async ({ body }) => body && digest(await buffer(body.pipeThrough(new TransformStream()))),
  cloned: (response) => Promise.all([response.clone(), response].map(readers["read"]!)),
  readTwice: (response) => response.text().then(() => response.text()),
  ownBuffer: async ({ body }) => {
    const reader = body?.getReader({ mode: "byob" });
    for (let size = 0; ;) {
      const read = await reader?.read(new Uint8Array(10_000));
      if (read?.done !== false) return size;
      size += read.value.length;
    }
  },
};
const droppers: typeof readers = {
  ignored: async () => undefined,
  canceled: async ({ body }) => body?.cancel(),
  readInPart: async ({ body }) => (await body?.getReader().read())?.done,
  clonedAndIgnored: async (response) => response.clone().status,
};

const describeBytes = (bytes: Uint8Array) => [bytes.constructor.name, bytes.buffer.byteLength, digest(bytes)];
const describeStream = (body: ReadableStream | null) => body && [body.constructor.name, body.locked];

/** A use of each member of `Response.prototype`, by its name. Some exist only in newer versions of Node.js. */
const members: Table<(response: Response, side: Side) => unknown> = {
  constructor: (response: Response) => [response.constructor === Response, response instanceof Response],
  type: ({ type }) => type,
  url: ({ url }, { origin }) => url.replace(origin, ""),
  redirected: ({ redirected }) => redirected,
  status: ({ status }) => status,
  ok: ({ ok }) => ok,
  statusText: ({ statusText }) => statusText,
  headers: (response) => [Object.is(response.headers, response.headers), response.headers.getSetCookie()],
  body: (response) => [Object.is(response.body, response.body), describeStream(response.body)],
  bodyUsed: ({ bodyUsed }) => bodyUsed,
  clone: (response, side) => describeResponse(response.clone(), side),
  blob: (response) => response.blob().then(async (blob) => [blob.type, digest(await blob.bytes())]),
  arrayBuffer: (response) => response.arrayBuffer().then((bytes) => describeBytes(new Uint8Array(bytes))),
  bytes: (response) => response.bytes().then(describeBytes),
  text: (response) => response.text().then(digest),
  json: (response) => response.json(),
  formData: (response) => response.formData().then((form) => [...form]),
  textStream: async (response) => digest(await buffer(Reflect.get(response, "textStream").call(response))),
  "Symbol(nodejs.util.inspect.custom)": (response) =>
    inspect(response).match(/^Response|^ {2}(status|ok|bodyUsed|type)\b.*/gm),
  "Symbol(Symbol.toStringTag)": (response) => String(response),
};
const memberNames = Reflect.ownKeys(Response.prototype).map(String);

/** The state of a generated sequence. A step may continue with another response. */
interface Sequence {
  response: Response;
  readonly side: Side;
  readonly pending: Promise<unknown>[];
}
const sequenceSteps: Table<(sequence: Sequence) => unknown> = {
  ...Object.fromEntries(memberNames.map((name) => [name, ({ response, side }) => members[name]!(response, side)])),
  useClone: (sequence) => {
    const original = sequence.response;
    sequence.response = original.clone();
    sequence.pending.push(readers["read"]!(original).catch(describeError));
  },
  rewrap: (sequence) => {
    const wrapped = new Response(sequence.response.body, sequence.response);
    sequence.pending.push(wrapped.text().then((text) => [wrapped.status, digest(text)], describeError));
  },
  startReading: ({ response, pending }) => pending.push(response.text().then(digest, describeError)),
  lockAndRelease: ({ response }) => response.body?.getReader().releaseLock(),
  lock: ({ response }) => void response.body?.getReader(),
  stream: ({ response }) => readers["streamed"]!(response),
  // Canceling one branch of a cloned body waits for the other.
  cancel: ({ response }) => void response.body?.cancel().catch(() => undefined),
  structuredClone: ({ response }) => structuredClone(response),
  enumerate: ({ response }) => {
    const names: string[] = [];
    for (const name in response) names.push(name);
    return [names.sort(), keys(response), JSON.stringify(response)];
  },
};

/** Tells a synchronous error from a rejection. */
async function outcomeOf(run: () => unknown): Promise<unknown> {
  try {
    return await Promise.resolve(run()).catch((error) => `rejects with ${describeError(error)}`);
  } catch (error) {
    return `throws ${describeError(error as Error)}`;
  }
}

function formOf(blob: Blob): FormData {
  const form = new FormData();
  form.append("file", blob, "a.txt");
  return form;
}
const requestBodies: Table<() => NonNullable<RequestInit["body"]> | null> = {
  none: () => null,
  string: () => "ünï",
  bytes: () => new Uint8Array(large),
  parameters: () => new URLSearchParams({ a: "b c" }),
  smallForm: () => formOf(new Blob(["content"])),
  largeForm: () => formOf(new Blob(parts)),
  largeBlob: () => new Blob(parts, { type: "text/x" }),
  largeStream: () => Readable.from(parts),
};
const chosenHeaders = ["content-type", "x-a", "cache-control"];
const reasons: Table<unknown> = {
  default: undefined,
  timeout: new DOMException("late", "TimeoutError"),
  error: new RangeError("enough"),
};

const describeError = (error: Error): string => (error instanceof TypeError ? "TypeError" : error.name);

function describeResponse(response: Response, { origin }: Side): object {
  const { status, statusText, ok, type, redirected, url, bodyUsed } = response;
  const headers = [...response.headers].filter(([name]) => !["date", "connection", "keep-alive"].includes(name));
  return { status, statusText, ok, type, redirected, url: url.replace(origin, ""), bodyUsed, headers };
}

eachTarget(
  (world) => {
    async function setUp() {
      /** The responses that have not ended and whose sockets are open. */
      const open = new Set<ServerResponse>();
      const listener: RequestListener = async (request, response) => {
        const { method, url, headers } = request;
        const name = url!.slice(1);
        open.add(response.once("close", () => open.delete(response)));
        const body = (await buffer(request)).toString("latin1");
        const [type, boundary = "no boundary"] = headers["content-type"]?.split(/ ?boundary=/) ?? [];
        if (name === "echo") response.end(`${method} ${type} ${digest(body.replaceAll(boundary, ""))}`);
        else if (name === "request")
          response.end(JSON.stringify([method, body, chosenHeaders.map((each) => headers[each])]));
        else if (/^\d+$/.test(name)) response.writeHead(Number(name), { location: "/echo" }).end("moved");
        else if (name === "headers")
          response.end(`${headers.authorization} ${headers["cache-control"]} ${headers.pragma}`);
        else if (name.startsWith("to-")) {
          const { localAddress, localPort } = request.socket;
          const host = name === "to-name" ? headers.host!.split(":")[0] : localAddress;
          response.writeHead(301, { location: `http://${host}:${localPort}/headers` }).end();
        } else if (name === "elsewhere") response.writeHead(301, { location: "http://billing:1/" }).end();
        else if (name !== "silent") (finite[name] ?? endless[name]!)(response);
      };
      const [registry, namePrefix] = [new Registry(await world.connect()), world.prefix()];
      const server = await startHttp(listener);
      await registerAll(registry, `${namePrefix}billing`, server.address);
      const global: Side = { fetch, origin: `http://${server.address}` };
      const byName: Side = { fetch: registry.createFetch({ namePrefix }), origin: "http://billing" };
      const compare = async (cases: Iterable<Case>): Promise<void> => {
        const differences: string[] = [];
        for (const [name, run] of cases) {
          const results = [await run(global).catch(describeError), await run(byName).catch(describeError)];
          if (!isDeepStrictEqual(results[0], results[1])) differences.push(`${name}: ${JSON.stringify(results)}`);
        }
        assert.equal(differences.length, 0, differences.join("\n"));
      };
      return { ...server, open, global, byName, compare };
    }

    test("each kind of response has the same result, however its body is used", async () => {
      using context = await setUp();
      const uses = entries({ ...readers, ...droppers });
      await context.compare(
        keys(finite).flatMap((path) =>
          ["GET", "HEAD"].flatMap((method) =>
            uses.map(
              ([name, use]): Case => [
                `${method} ${path} ${name}`,
                async (side) => {
                  const response = await side.fetch(`${side.origin}/${path}`, { method });
                  return [
                    describeResponse(response, side),
                    await use(response).catch(describeError),
                    response.bodyUsed,
                  ];
                },
              ],
            ),
          ),
        ),
      );
    });

    test("each member of Response has the same result, alone and in generated sequences", async () => {
      assert.deepEqual(
        memberNames.filter((name) => !Object.hasOwn(members, name)),
        [],
      );
      using context = await setUp();
      const paths = ["empty", "small", "large", "gzip", "noContent", "json", "invalidText", "form", "301"];
      const names = keys(sequenceSteps);
      const generated = fc.tuple(
        fc.constantFrom(...paths),
        fc.array(fc.constantFrom(...names), { minLength: 2, maxLength: 6 }),
      );
      const alone = paths.flatMap((path) => names.map((name) => [path, [name]] as const));
      await context.compare(
        [...alone, ...(await fc.sample(generated, { numRuns: 500 }))].map(
          ([path, steps]): Case => [
            `${path} ${steps}`,
            async (side) => {
              const sequence: Sequence = { response: await side.fetch(`${side.origin}/${path}`), side, pending: [] };
              const results: unknown[] = [];
              for (const step of steps)
                results.push(await outcomeOf(() => sequenceSteps[step]!(sequence)), sequence.response.bodyUsed);
              return [results, await Promise.all(sequence.pending)];
            },
          ],
        ),
      );
    });

    test("an abort fails each reader of an unfinished body, whatever was used before", async () => {
      using context = await setUp();
      const reading = ["blob", "arrayBuffer", "bytes", "text", "json", "formData", "stream"];
      const cases = ["headers", "body", "lockAndRelease"].flatMap((first) =>
        reading.flatMap((reader) =>
          ["before", "after"].map(
            (when): Case => [
              `${first} ${reader}, abort ${when}`,
              async (side) => {
                const controller = new AbortController();
                const response = await side.fetch(`${side.origin}/endlessSmall`, { signal: controller.signal });
                const sequence: Sequence = { response, side, pending: [] };
                sequenceSteps[first]!(sequence);
                if (when === "before") controller.abort();
                const result = outcomeOf(() => sequenceSteps[reader]!(sequence));
                controller.abort();
                await waitFor("the socket is closed", () => context.open.size === 0);
                return result;
              },
            ],
          ),
        ),
      );
      await context.compare(cases);
    });

    test("generated options, valid or not, have the same result", async () => {
      using context = await setUp();
      const options = fc.record(
        {
          method: fc.constantFrom<unknown>("GET", "POST", "post", "PUT", "PATCH", "HEAD", "TRACE", "a b", undefined),
          body: fc.constantFrom<unknown>("ü", "", "\ud800", null, undefined, 7, new URLSearchParams("a=b")),
          headers: fc.constantFrom<unknown>(
            { "Content-Type": "a/b" },
            [
              ["x-a", " 1 "],
              ["X-A", "2"],
            ],
            new Headers({ "x-a": "3" }),
            { "a b": "" },
            { "x-a": "\n1\n2" },
            null,
          ),
          redirect: fc.constantFrom<unknown>("manual", "other", undefined),
          signal: fc.constantFrom<unknown>(new AbortController().signal, AbortSignal.abort(), null, "signal"),
          cache: fc.constantFrom<unknown>("no-store", "other"),
        },
        { requiredKeys: [], noNullPrototype: true },
      );
      await context.compare(
        (await fc.sample(fc.tuple(options, fc.boolean()), { numRuns: 400 })).map(
          ([given, isInherited]): Case => [
            `${inspect(given)} ${isInherited}`,
            async ({ fetch, origin }) => {
              const init = (isInherited ? Object.create(given) : given) as RequestInit;
              return (await fetch(`${origin}/request`, init)).text();
            },
          ],
        ),
      );
    });

    test("headers from an iterator are sent, also to an external host", async () => {
      using context = await setUp();
      const { origin } = context.global;
      const registry = new Registry(await world.connect());
      await using external = registry.createFetch({ externalHosts: [new URL(origin).hostname] });
      for (const side of [context.global, context.byName, { fetch: external, origin }]) {
        const headers = new Map([["authorization", "secret"]]).entries() as unknown as Headers;
        const response = await side.fetch(`${side.origin}/headers`, { headers });
        assert.equal(await response.text(), "secret undefined undefined");
      }
    });

    test("a small call creates no Request and no web stream", async (t) => {
      using context = await setUp();
      const { fetch } = context.byName;
      await (await fetch("http://billing/json")).json();
      const created = [t.mock.method(globalThis, "Request"), t.mock.method(ResponseBody.prototype, "toStream")];
      for (const init of [{}, { method: "POST", body: "{}", headers: { "content-type": "application/json" } }]) {
        const response = await fetch("http://billing/json", { ...init, signal: AbortSignal.timeout(60_000) });
        assert.deepEqual([response.ok, await response.json()], [true, { a: "ü" }]);
      }
      assert.deepEqual(
        created.map(({ mock }) => mock.callCount()),
        [0, 0],
      );
    });

    test("each kind of request body has the same result, with each kind of redirect", async () => {
      using context = await setUp();
      const targets = [
        ...["echo", "301", "302", "303", "307", "308"].map((path) => [path, "follow"] as const),
        ["307", "manual"],
        ["307", "error"],
      ] as const;
      // The global fetch rejects these, although the redirected GET has no body. By name, they succeed.
      const isLenient = ([name]: Case): boolean => /^POST largeStream 30[12]/.test(name);
      const cases = entries(requestBodies).flatMap(([name, create]) =>
        ["POST", "PUT"].flatMap((method) =>
          targets.map(
            ([path, redirect]): Case => [
              `${method} ${name} ${path} ${redirect}`,
              async ({ fetch, origin }) => {
                const body = create();
                const response = await fetch(`${origin}/${path}`, { method, body, redirect, duplex: "half" });
                return [response.status, response.redirected, await response.text()];
              },
            ],
          ),
        ),
      );
      await context.compare(cases.filter((each) => !isLenient(each)));
    });

    test("a redirect to the instance's own port has the same result, with each cache mode", async () => {
      using context = await setUp();
      await context.compare(
        ["to-name", "to-address"].flatMap((path) =>
          ["default", "no-cache", "no-store", "reload"].map(
            (cache): Case => [
              `${path} ${cache}`,
              async (side) => {
                const init = { headers: { authorization: "secret" }, cache } as RequestInit;
                const response = await side.fetch(`${side.origin}/${path}`, init);
                return [describeResponse(response, side), await response.text()];
              },
            ],
          ),
        ),
      );
      await assert.rejects(context.byName.fetch("http://billing/elsewhere"), { code: "HOST_NOT_ALLOWED" });
    });

    test("each kind of abort has the same result at each stage, and closes the socket", async () => {
      using context = await setUp();
      const { open } = context;
      type Stage = (send: (path: string) => Promise<Response>, abort: () => void) => Promise<unknown>;
      const stages: Table<Stage> = {
        beforeCall: (send, abort) => {
          abort();
          return send("small");
        },
        beforeHeaders: (send, abort) =>
          Promise.all([send("silent"), waitFor("it arrives", () => open.size > 0).then(abort)]),
        whileReading: async (send, abort) => Promise.all([buffer((await send("endlessLarge")).body!), abort()]),
        afterTruncation: async (send) => {
          const response = await send("endlessSmall");
          for (const each of open) each.destroy();
          return response.text();
        },
        beforeReading: async (send, abort) => {
          const response = await send("small");
          await sleep(10);
          abort();
          // The error of the global fetch depends on the version of Node.js.
          return (await Promise.allSettled([response.text()]))[0].status;
        },
      };
      const requests: Request[] = [];
      await context.compare(
        entries(stages).flatMap(([stage, run]) =>
          entries(reasons).flatMap(([name, reason]) =>
            ["init", "Request"].map(
              (form): Case => [
                `${stage} ${name} ${form}`,
                async ({ fetch, origin }) => {
                  const controller = new AbortController();
                  const send = (path: string): Promise<Response> => {
                    const args = [`${origin}/${path}`, { signal: controller.signal }] as const;
                    // The global fetch misses the abort of a `Request` that has been garbage collected.
                    requests.unshift(new Request(...args));
                    return form === "init" ? fetch(...args) : fetch(requests[0]!);
                  };
                  const result = await run(send, () => controller.abort(reason)).catch(describeError);
                  await waitFor("the socket is closed", () => open.size === 0);
                  return result;
                },
              ],
            ),
          ),
        ),
      );
    });

    for (const [name, drop] of entries(droppers)) {
      test(`garbage collection frees the socket and the memory of a body that is ${name}`, async () => {
        using context = await setUp();
        const { signal } = new AbortController();
        const bodies: WeakRef<object>[] = [];
        const call = async ({ fetch, origin }: Side, path: string, init: RequestInit): Promise<void> => {
          const response = await fetch(`${origin}/${path}`, init);
          if (fetch !== globalThis.fetch) bodies.push(new WeakRef(response.body!));
          await drop(response);
        };
        // The global fetch never frees a body that is locked.
        for (const side of ["ignored", "canceled"].includes(name)
          ? [context.global, context.byName]
          : [context.byName]) {
          for (const path of [...keys(endless), "small", "large", "gzip"]) {
            for (const init of [{}, { signal }]) await call(side, path, init);
          }
          await waitFor(`the bodies of ${side.origin} are freed`, () => {
            collectGarbage();
            return context.open.size === 0 && bodies.every((body) => body.deref() === undefined);
          });
        }
      });
    }

    test("garbage collection does not end a body that is being read, or that outlives its response", async () => {
      using context = await setUp();
      const send = () => context.byName.fetch("http://billing/endlessSmall");
      const kept = await send().then(({ body }) => body!);
      const uses = ["read", "streamed", "piped", "ownBuffer"];
      const results: unknown[] = [];
      for (const use of uses)
        await send().then((response) => void readers[use]!(response).then((result) => results.push(result)));
      for (let round = 0; round < 3; round++) await sleep(5).then(() => collectGarbage());
      for (const response of context.open) response.end("s");
      await waitFor("all are read", () => results.length === uses.length);
      assert.deepEqual(new Set(results), new Set([digest("parts"), 5]));
      assert.equal(String(await buffer(kept)), "parts");
    });
  },
  { isAlone: true },
);

// A request body of known size has a Content-Length, as with the global fetch. Some servers read no body without one.
import assert from "node:assert/strict";
import { openAsBlob, writeFileSync } from "node:fs";
import { join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { Registry } from "../../../../recipes/index.ts";
import { launch } from "../../../support/process.ts";
import { programPath, requires } from "../../../support/requirements.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget } from "../../support.ts";
import { registerAll, startHttp } from "../backends.ts";

type Body = NonNullable<RequestInit["body"]>;

/** The largest is more than is buffered for retries. */
const sizes = [0, 20, 1_300_000];
const partsOf = (size: number): Buffer<ArrayBuffer>[] => Array.from({ length: 10 }, () => Buffer.alloc(size / 10, "x"));

function formOf(...entries: readonly (readonly [string, string | Blob])[]): FormData {
  const form = new FormData();
  for (const [name, value] of entries) form.append(name, value);
  return form;
}

const bodies: { readonly [kind: string]: (size: number, file: Blob) => Body } = {
  string: (size) => "ü".repeat(size / 2),
  bytes: (size) => new Uint8Array(size),
  arrayBuffer: (size) => new ArrayBuffer(size),
  view: (size) => new DataView(new ArrayBuffer(size + 2), 1, size),
  parameters: (size) => new URLSearchParams({ a: "x".repeat(size) }),
  blob: (size) => new Blob(partsOf(size)),
  file: (_, file) => file,
  "empty form": () => formOf(),
  "form of a blob": (size) => formOf(["a", new Blob(partsOf(size))]),
  "form of a file": (_, file) => formOf(["a", file], ["a", file]),
  "form of fields": (size) => formOf(...partsOf(size).map((part) => ["a", `${part}\n`] as const)),
  "form with unusual names": (size) =>
    formOf(['"ü\n', new File(partsOf(size), 'a"\r名.txt', { type: "a/b" })], ["", new File(["a"], "")], ["b", "\r"]),
};

const forms: { readonly [form: string]: (url: string, method: string, body: Body) => Parameters<typeof fetch> } = {
  options: (url, method, body) => [url, { method, body }],
  request: (url, method, body) => [new Request(url, { method, body })],
  "request with options": (url, method, body) => [new Request(url, { method, body }), { cache: "no-store" }],
  "replaced body": (url, method, body) => [new Request(url, { method, body: "old" }), { body }],
};

const wsgiServer = `
from wsgiref.simple_server import make_server
def application(environ, start_response):
    size = len(environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)))
    start_response("200 OK", [])
    return [str(size).encode()]
server = make_server("127.0.0.1", 0, application)
print(server.server_port, flush=True)
server.serve_forever()
`;

eachTarget(
  (world) => {
    async function fetchFor(address: string) {
      const [registry, namePrefix] = [new Registry(await world.connect()), world.prefix()];
      await registerAll(registry, `${namePrefix}billing`, address);
      return registry.createFetch({ namePrefix });
    }

    const startEcho = () =>
      startHttp(async (request, response) => {
        const { length } = await buffer(request);
        const seen = `${request.headers["content-length"]} ${length}`;
        const [path, first = seen] = decodeURI(request.url!).split("?");
        if (path === "/moved") response.writeHead(307, { location: encodeURI(`/?${seen}`) });
        response.end(first === seen ? seen : `${first}, and after the redirect ${seen}`);
      });

    test("each kind of body has the length that the global fetch sends", async (t) => {
      using server = await startEcho();
      await using byName = await fetchFor(server.address);
      const problems: string[] = [];
      for (const size of sizes) {
        const path = join(tempDir(t), "file");
        writeFileSync(path, Buffer.alloc(size));
        const file = await openAsBlob(path);
        for (const [kind, create] of Object.entries(bodies)) {
          for (const [form, argumentsOf] of Object.entries(forms)) {
            const send = async (call: typeof fetch, url: string): Promise<string> =>
              (await call(...argumentsOf(url, "POST", create(size, file)))).text();
            const expected = await send(fetch, `http://${server.address}/`);
            const actual = await send(byName, "http://billing/moved").catch((error: Error) => error.message);
            if (actual !== expected) problems.push(`${kind} of ${size} in ${form}: ${actual}, not ${expected}`);
          }
        }
      }
      assert.equal(problems.length, 0, problems.join("\n"));
    });

    test("a stream is sent before it ends, also from a Request", async () => {
      let received = 0;
      using server = await startHttp((request, response) => {
        request.on("data", (chunk: Buffer) => (received += chunk.length)).on("end", () => response.end());
      });
      await using byName = await fetchFor(server.address);
      for (const isRequest of [false, true]) {
        received = 0;
        const body = new Readable({ read: () => undefined });
        body.push("first");
        const init = { method: "POST", body, duplex: "half" } as const;
        const sent = isRequest ? byName(new Request("http://billing/", init)) : byName("http://billing/", init);
        await waitFor("the first chunk arrives", () => received === 5);
        body.push(null);
        assert.equal((await sent).status, 200);
      }
    });

    test("the files of a large form are not read into memory", async (t) => {
      using server = await startEcho();
      await using byName = await fetchFor(server.address);
      const body = formOf(["a", new Blob(partsOf(5_000_000))]);
      const concat = t.mock.method(Buffer, "concat");
      await (await byName("http://billing/", { method: "POST", body })).text();
      assert(concat.mock.calls.every(({ result }) => result!.length < 2_000_000));
    });

    test("a WSGI server reads all of a large form", requires("python3"), async (t) => {
      const python = launch(programPath("python3"), ["-c", wsgiServer]);
      t.after(() => python.kill());
      await waitFor("the server listens", () => python.stdout.endsWith("\n"));
      await using byName = await fetchFor(`127.0.0.1:${python.stdout.trim()}`);
      const body = formOf(["a", new Blob(partsOf(1_100_000))]);
      const expected = String((await new Response(body).blob()).size);
      for (const form of ["options", "request"])
        assert.equal(await (await byName(...forms[form]!("http://billing/", "POST", body))).text(), expected, form);
    });
  },
  { isAlone: true },
);

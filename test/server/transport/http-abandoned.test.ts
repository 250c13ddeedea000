// A handler releases what it holds for a streamed response in a `finally` block, which must run even if nothing is sent.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import type { HttpHandler } from "../../../server/transport/http/http-handler.ts";
import { waitFor } from "../../support/wait.ts";
import { createTestMux } from "./support/test-mux.ts";
import { grpcHeaders, headersFrame, preface } from "./support/wire.ts";

const requests = {
  "HTTP/1.1": "GET / HTTP/1.1\r\nHost: a\r\n\r\n",
  "HTTP/2": Buffer.concat([preface, headersFrame(1, grpcHeaders("/").slice(0, 4), true)]),
};

for (const [protocol, request] of Object.entries(requests)) {
  test(`${protocol}: a streamed response is closed if its client left before it began`, async () => {
    let isHolding = false;
    async function* body(): AsyncGenerator<string> {
      try {
        for (;;) yield "chunk";
      } finally {
        isHolding = false;
      }
    }
    const http: HttpHandler = async ({ signal }) => {
      isHolding = true;
      await once(signal, "abort");
      return { status: 200, body: body() };
    };
    await using server = await createTestMux({ http });
    const { port } = new URL((await server.listen("http://127.0.0.1:0")).url);
    const client = connect(Number(port), "127.0.0.1");
    client.write(request);
    await waitFor("the handler runs", () => isHolding);
    client.destroy();
    await waitFor("the body is closed", () => !isHolding);
    assert.deepEqual(server.errors, []);
  });
}

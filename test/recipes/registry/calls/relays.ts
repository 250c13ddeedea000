// Compares what a framework sends when its handler returns a response of `fetch` by name, and one of the global fetch.
import assert from "node:assert/strict";
import type { ServerResponse } from "node:http";
import { type Backend, startHttp } from "../backends.ts";

const large = "large".repeat(100_000);
const responses: { readonly [name: string]: { readonly status: number; readonly parts: readonly string[] } } = {
  json: { status: 200, parts: ['{"a":1}'] },
  large: { status: 201, parts: [large] },
  chunked: { status: 200, parts: ["first", large] },
  empty: { status: 204, parts: [] },
  missing: { status: 404, parts: ["not found"] },
};
const cookies = ["a=1", "b=2"];

function respond(response: ServerResponse, name: string): void {
  const { status, parts } = responses[name]!;
  response.setHeader("content-type", "text/x").setHeader("set-cookie", cookies).statusCode = status;
  for (const part of parts.slice(0, -1)) response.write(part);
  response.end(parts.at(-1));
}

export const startRelayedBackend = (): Promise<Backend> =>
  startHttp(({ url }, response) => respond(response, url!.slice(1)));

/** `urlOf` returns the route that fetches the path `name` of the backend, and returns the response in the way `use`. */
export async function compareRelays(
  uses: readonly string[],
  urlOf: (side: "global" | "name", use: string, name: string) => string,
): Promise<void> {
  for (const use of uses) {
    for (const [name, { status, parts }] of Object.entries(responses)) {
      for (const side of ["global", "name"] as const) {
        const response = await fetch(urlOf(side, use, name), { signal: AbortSignal.timeout(60_000) });
        const { headers } = response;
        assert.deepEqual(
          [response.status, headers.get("content-type"), headers.getSetCookie(), await response.text()],
          [status, "text/x", cookies, parts.join("")],
          `${side} ${use} ${name}`,
        );
      }
    }
  }
}

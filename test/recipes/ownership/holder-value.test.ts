import assert from "node:assert/strict";
import { hostname } from "node:os";
import { test } from "node:test";
import { describeHolder } from "../../../recipes/ownership/contenders.ts";
import type { Client } from "../../../sdk/index.ts";

test("the value of a lock key is the JSON of its holder, with the time in milliseconds", () => {
  for (const service of [undefined, 'a "service"']) {
    let wallMs = 0;
    const client = { clock: { wallMs: () => wallMs }, serviceName: service } as Client;
    for (const timeMs of [0, 7, 999.5, 1000, 1_800_000_000_042, 1_800_000_000_420, 5]) {
      wallMs = timeMs;
      const fields = { host: hostname(), pid: process.pid, since: new Date(wallMs).toISOString(), service };
      assert.equal(describeHolder(client, undefined), JSON.stringify(fields));
      assert.equal(describeHolder(client, undefined, {}), JSON.stringify(fields));
      assert.equal(describeHolder(client, "x", { permits: 2 }), JSON.stringify({ ...fields, label: "x", permits: 2 }));
    }
  }
});

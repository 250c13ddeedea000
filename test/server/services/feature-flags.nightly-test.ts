// Tests the flags for the gateway and the v2 API, and --cors.
import assert from "node:assert/strict";
import { test } from "node:test";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { createMemoryLogger } from "../transport/support/test-mux.ts";

test("the gateway can be disabled, and only configured origins are allowed", async (t) => {
  const flags = ["--enable-grpc-gateway=false", "--cors=http://a.example,http://b.example"];
  await using member = await startLocalMember(tempDir(t), undefined, flags);
  const ask = (path: string, origin: string): Promise<Response> =>
    fetch(`${member.clientUrls[0]}${path}`, { headers: { origin } });
  const gateway = await ask("/v3/kv/range", "http://a.example");
  assert.deepEqual([gateway.status, await gateway.text()], [404, "404 page not found\n"]);
  const outcome = async (origin: string) => {
    const answer = await ask("/version", origin);
    return [answer.status, answer.headers.get("access-control-allow-origin")];
  };
  assert.deepEqual(await outcome("http://b.example"), [200, "http://b.example"]);
  assert.deepEqual(await outcome("http://c.example"), [403, null]);
});

test("the v2 API is off by default, and both its clients and the log are told the remedy", async (t) => {
  const logger = createMemoryLogger();
  await using member = await startLocalMember(tempDir(t), undefined, [], logger);
  for (const path of ["/v2/machines", "/v2/keys/a"]) {
    const response = await fetch(`${member.clientUrls[0]}${path}`);
    assert.equal(response.status, 404);
    assert.match(await response.text(), /^404 page not found: the v2 API is disabled; .*--enable-v2/);
  }
  assert.equal(logger.lines.filter(({ message }) => message.includes("v2 API is disabled")).length, 1);
});

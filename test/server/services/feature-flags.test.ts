// Tests the flags that disable the gateway and the v2 API, and --cors.
import assert from "node:assert/strict";
import { test } from "node:test";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("the gateway and /v2 can be disabled, and only configured origins are allowed", async (t) => {
  const flags = ["--enable-grpc-gateway=false", "--enable-v2=false", "--cors=http://a.example,http://b.example"];
  await using member = await startLocalMember(tempDir(t), undefined, flags);
  const ask = (path: string, origin: string): Promise<Response> =>
    fetch(`${member.clientUrls[0]}${path}`, { headers: { origin } });
  for (const path of ["/v3/kv/range", "/v2/keys"]) {
    const answer = await ask(path, "http://a.example");
    assert.deepEqual([answer.status, await answer.text()], [404, "404 page not found\n"], path);
  }
  const outcome = async (origin: string) => {
    const answer = await ask("/version", origin);
    return [answer.status, answer.headers.get("access-control-allow-origin")];
  };
  assert.deepEqual(await outcome("http://b.example"), [200, "http://b.example"]);
  assert.deepEqual(await outcome("http://c.example"), [403, null]);
});

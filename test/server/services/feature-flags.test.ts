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
  const allowed = async (origin: string): Promise<string | null> => {
    const answer = await ask("/version", origin);
    assert.equal(answer.status, 200);
    return answer.headers.get("access-control-allow-origin");
  };
  assert.equal(await allowed("http://b.example"), "http://b.example");
  assert.equal(await allowed("http://c.example"), null);
});

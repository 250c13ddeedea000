#!/usr/bin/env bash
# http-proxy-agent: a request with `Expect: 100-continue` whose body is written at once has its headers sent twice.
#
# Package:   npm http-proxy-agent 9.1.1
# Expected:  the proxy receives the body "hello", as it does without the header. RFC 9110 lets a client send it unasked.
# Seen:      the body is the start of a second request line. The AWS SDK sends such requests for large S3 uploads.
# Remedy:    leave out the header; for the AWS SDK, set expectContinueHeader: false.
#
# Needs Node.js 20 or later. Fails if the output changes.
set -euo pipefail
directory=$(mktemp -d)
trap 'rm -rf "$directory"' EXIT
cd "$directory"
npm install --silent --no-audit --no-fund http-proxy-agent@9.1.1 >&2

cat >main.mjs <<'END'
import { once } from "node:events";
import { request } from "node:http";
import { createServer } from "node:net";
import { HttpProxyAgent } from "http-proxy-agent";

const proxy = createServer().listen(0, "127.0.0.1");
await once(proxy, "listening");
const agent = new HttpProxyAgent(`http://127.0.0.1:${proxy.address().port}`);
for (const extra of [{}, { expect: "100-continue" }]) {
  const headers = { "content-length": 5, ...extra };
  request("http://example.test/", { method: "PUT", headers, agent }).on("error", () => {}).end(Buffer.from("hello"));
  const [socket] = await once(proxy, "connection");
  let text = "";
  for await (const chunk of socket) if (/\r\n\r\n.{5}/.test((text += chunk))) break;
  console.log(`${extra.expect ?? "plain"}: ${text.split("\r\n\r\n")[1].slice(0, 5)}`);
}
proxy.close();
END
output=$(node main.mjs)
echo "$output"
[[ $output == $'plain: hello\n100-continue: PUT h' ]]

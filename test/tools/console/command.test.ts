import assert from "node:assert/strict";
import { test } from "node:test";
import { runInProcess } from "../cli/run-program.ts";

test("`console` rejects invalid flags before it starts", async () => {
  for (const [flags, words] of [
    [
      ["--cert-file=/nonexistent/a.pem", "--key-file=/nonexistent/a.key"],
      /^Error: failed to read \/nonexistent\/a\.pem: /,
    ],
    [["--cert-file=/nonexistent/a.pem"], /--cert-file and --key-file must be set together/],
    [["--user=root:secret"], /users log in from the browser/],
  ] as const) {
    const { status, stderr } = await runInProcess(["console", "--addr=127.0.0.1:0", ...flags]);
    assert.notEqual(status, 0);
    assert.match(stderr, words);
    assert.doesNotMatch(stderr, /\n {4}at /, "a usage error must not print a stack trace");
  }
});

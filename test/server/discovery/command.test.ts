import assert from "node:assert/strict";
import { test } from "node:test";
import { runInProcess } from "../../e2e/cli/run-program.ts";

test("`discovery` says what is wrong with a flag before it begins", async () => {
  const nothing = ["--dns-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0"];
  for (const [flags, words] of [
    [
      ["--cert-file=/nonexistent/a.pem", "--key-file=/nonexistent/a.key"],
      /^Error: cannot read \/nonexistent\/a\.pem: /,
    ],
    [["--domain=a..b"], /^Error: --domain: expected a name such as quorate, found a\.\.b/],
    [["--domain="], /--domain: .* found none/],
    [["--keep-share="], /--keep-share: expected a number from 0 to 1/],
  ] as const) {
    const { status, stderr } = await runInProcess(["discovery", ...nothing, ...flags]);
    assert.notEqual(status, 0);
    assert.match(stderr, words);
    assert.doesNotMatch(stderr, /\n {4}at /, "a stack is for faults of ours");
  }
});

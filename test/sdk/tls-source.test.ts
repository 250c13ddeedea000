// Validation of the TLS options.
import assert from "node:assert/strict";
import { syncBuiltinESMExports } from "node:module";
import { test } from "node:test";
import tls from "node:tls";
import { checkTls } from "../../sdk/connection/tls-source.ts";

test("checking options does not load the root certificates of Node.js", (t) => {
  const { mock } = t.mock.method(tls, "createSecureContext");
  syncBuiltinESMExports();
  checkTls({ caFile: "ca.pem" });
  assert.deepEqual(mock.calls[0]?.arguments, [{ ca: [] }]);
});

// Log lines that tools depend on must match etcd's exactly.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields } from "../../../../lib/log/logger.ts";
import { startMember } from "../../../../server/server.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { createMemoryLogger } from "../../../server/transport/support/test-mux.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { openWire } from "../../../support/wire.ts";

test("listeners, slow requests, slow commands and compactions are logged with etcd's messages", async (t) => {
  const logger = createMemoryLogger();
  const url = "http://127.0.0.1:0";
  const resolved = await resolveConfig(
    [
      ...["--data-dir", tempDir(t), "--listen-client-urls", url, "--advertise-client-urls", url],
      ...["--listen-peer-urls", url, "--warning-unary-request-duration=1us", "--warning-apply-duration=1us"],
      "--experimental-bootstrap-defrag-threshold-megabytes=1000",
    ],
    {},
  );
  assert(resolved.kind === "config");
  await using member = await startMember(resolved.config.member, {
    logger,
    onFailed: (error) => assert.fail(String(error)),
  });
  const wire = openWire(member.clientUrls[0] as string);
  for (const value of ["1", "2", "3"]) await wire.kv.put({ key: Buffer.from("k"), value: Buffer.from(value) });
  await wire.kv.compact({ revision: 3n, physical: true });
  wire.close();
  const fieldsOf = async (message: string): Promise<LogFields> =>
    (await logger.until((line) => line.message === message)).fields;
  const traffic = await fieldsOf("serving client traffic insecurely; this is strongly discouraged!");
  assert.deepEqual(traffic, { traffic: "grpc+http", address: member.clientUrls[0] });
  assert.match(String((await fieldsOf("serving peer traffic"))["address"]), /^http:\/\/127\.0\.0\.1:\d+$/);
  await waitFor("each request is logged", () =>
    logger.lines.some(
      ({ message, fields }) => message === "request stats" && fields["response type"] === "/etcdserverpb.KV/Put",
    ),
  );
  assert.match(String((await fieldsOf("apply request took too long"))["took"]), /^\d+ms$/);
  assert.equal((await fieldsOf("Skipping defragmentation"))["bootstrap-defrag-threshold-bytes"], 1000 * 1024 * 1024);
  assert.equal((await fieldsOf("finished scheduled compaction"))["compact-revision"], 3);
  assert.deepEqual(
    logger.lines.filter(({ level }) => level === "error").map(({ message }) => message),
    [],
  );
});

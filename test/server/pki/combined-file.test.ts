// A file with both a certificate and its key can be replaced between two reads, so every loader must read it once.
import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { readTls } from "../../../sdk/for-recipes.ts";
import { peerClientTls } from "../../../server/peers/peer-tls.ts";
import { createSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import { TlsContext } from "../../../server/transport/tls/tls-context.ts";
import { readTls as readTlsFlags } from "../../../tools/cli/client/connect.ts";
import { FlagValues } from "../../../tools/cli/client/flag-values.ts";
import { globalFlags } from "../../../tools/cli/client/global-flags.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

const file = "renewed-after-every-read.pem";
const files = { certFile: file, keyFile: file };
const given = new Map(["cert", "key"].map((name) => [name, [file]]));
const versions = await Promise.all([1, 2].map(() => createSelfSigned({ hosts: [], validYears: 1, nowMs: Date.now() })));

const loaders: { [name: string]: () => Promise<{ cert?: unknown; key?: unknown } | undefined> } = {
  "a listener": async () => (await TlsContext.open(files, new VirtualClock(), silentLogger)).secureOptions,
  "a peer connection": () => peerClientTls(files),
  "the SDK": () => readTls(files),
  "the CLI": async () => readTlsFlags(new FlagValues(globalFlags, given, {}, []), ""),
};

for (const [name, load] of Object.entries(loaders)) {
  test(`${name} gets a matching certificate and key from a file that is being renewed`, async (t) => {
    let reads = 0;
    const read = (): Buffer => Buffer.from(Object.values(versions[reads++ % 2]!).join(""));
    const [{ readFileSync, openSync }, { readFile }] = [fs, fs.promises];
    t.mock.method(fs, "readFileSync", (path: string, options: never) =>
      path === file ? read() : readFileSync(path, options),
    );
    t.mock.method(fs.promises, "readFile", async (path: string, options: never) =>
      path === file ? read() : readFile(path, options),
    );
    const copy = join(tempDir(t), file);
    t.mock.method(fs, "openSync", (path: string, flags: string, mode?: number) => {
      if (path === file) fs.writeFileSync(copy, read());
      return openSync(path === file ? copy : path, flags, mode);
    });
    syncBuiltinESMExports();
    t.after(() => {
      t.mock.restoreAll();
      syncBuiltinESMExports();
    });
    const { cert, key } = (await load())!;
    assert.deepEqual([reads, String(key)], [1, String(cert)]);
  });
}

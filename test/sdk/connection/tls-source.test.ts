// Validation of the TLS options, and their reload.
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import tls from "node:tls";
import { checkTls, readTls } from "../../../sdk/connection/tls-source.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";

test("checking options does not load the root certificates of Node.js", (t) => {
  const { mock } = t.mock.method(tls, "createSecureContext");
  syncBuiltinESMExports();
  checkTls({ caFile: "ca.pem" });
  assert.deepEqual(mock.calls[0]?.arguments, [{ ca: [] }]);
});

const rsaKey = generateKeyPairSync("rsa", { modulusLength: 1024 }).privateKey.export({ format: "pem", type: "pkcs8" });

for (const kind of ["files", "function"]) {
  test(`every state of a replacement yields the newest valid pair (${kind})`, async () => {
    using pki = new TestPki();
    const authority = pki.authority("authority");
    const [old, next] = [authority.issue({ commonName: "app" }), authority.issue({ commonName: "app" })];
    const files = { certFile: join(pki.folder, "live.crt"), keyFile: join(pki.folder, "live.key") };
    const set = (cert: string | undefined, key: string | undefined): void => {
      for (const [path, text] of [
        [files.certFile, cert],
        [files.keyFile, key],
      ] as const) {
        if (text === undefined) rmSync(path, { force: true });
        else writeFileSync(path, text);
      }
    };
    const broken = (pem: string) => [undefined, "", pem.slice(0, 100)];
    for (const cert of [old.certPem, next.certPem, ...broken(next.certPem)]) {
      for (const key of [old.keyPem, next.keyPem, String(rsaKey), ...broken(next.keyPem)]) {
        const read = () => ({ cert: readFileSync(files.certFile), key: readFileSync(files.keyFile) });
        const source = kind === "files" ? { ...files } : read;
        const warnings: string[] = [];
        const logger = {
          debug() {},
          info() {},
          error() {},
          warn: (_: object, text: string) => void warnings.push(text),
        };
        const pair = async () => {
          const found = await readTls(source, { logger });
          return [String(found?.cert), String(found?.key)];
        };
        const valid = [old, next].find(({ certPem, keyPem }) => certPem === cert && keyPem === key);
        set(cert, key);
        if (valid === undefined) await assert.rejects(pair(), "nothing hides files that have never been valid");
        set(old.certPem, old.keyPem);
        await pair();
        set(cert, key);
        const { certPem, keyPem } = valid ?? old;
        assert.deepEqual(
          [await pair(), await pair()],
          [
            [certPem, keyPem],
            [certPem, keyPem],
          ],
        );
        assert.equal(warnings.length, valid === undefined ? 1 : 0);
        set(next.certPem, next.keyPem);
        assert.deepEqual(await pair(), [next.certPem, next.keyPem]);
      }
    }
  });
}

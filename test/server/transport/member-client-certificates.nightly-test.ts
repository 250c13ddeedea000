// Tests members that use separate server and client certificates for peer TLS.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { TestPki } from "./support/certificates.ts";

test("peer TLS: a separate client certificate may have a different SAN", async (t) => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const listening = authority.issue({ commonName: "member", hosts: ["127.0.0.1"], usage: "server" });
  const calling = authority.issue({ commonName: "member", hosts: ["10.1.2.3"], usage: "client" });
  const folder = tempDir(t);
  const urls = (await freePorts(2)).map((port) => `https://127.0.0.1:${port}`);
  const cluster = urls.map((url, index) => `m${index}=${url}`).join();
  const members = await Promise.all(
    urls.map((url, index) =>
      startLocalMember(join(folder, `${index}`), undefined, [
        ...[`--name=m${index}`, `--listen-peer-urls=${url}`, `--initial-advertise-peer-urls=${url}`],
        ...[`--initial-cluster=${cluster}`, `--peer-trusted-ca-file=${authority.certFile}`, "--peer-client-cert-auth"],
        ...[`--peer-cert-file=${listening.certFile}`, `--peer-key-file=${listening.keyFile}`],
        ...[`--peer-client-cert-file=${calling.certFile}`, `--peer-client-key-file=${calling.keyFile}`],
        "--peer-skip-client-san-verification",
      ]),
    ),
  );
  t.after(() => Promise.all(members.map((member) => member.close())));
  const [first, second] = members.map(({ clientUrls }) => clientUrls[0] as string) as [string, string];
  await using writer = await connect(first);
  await using reader = await connect(second);
  await writer.kv.put("a", "1");
  assert.equal((await reader.kv.get("a"))?.value, "1");
});

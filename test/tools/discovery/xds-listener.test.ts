// The xDS port across a renewal of its certificate.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { test } from "node:test";
import { Server } from "@grpc/grpc-js";
import { silentLogger } from "../../../lib/log/logger.ts";
import { XdsListener } from "../../../tools/discovery/xds/xds-listener.ts";
import { TestPki } from "../../server/transport/support/certificates.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";

test("a renewal applies to new connections and keeps the old ones, and a drain reaches both", async (t) => {
  using pki = new TestPki();
  const issue = (name: string) => {
    const authority = pki.authority(name);
    const { certPem, keyPem } = authority.issue({ hosts: ["127.0.0.1"] });
    return { ca: authority.certPem, cert: certPem, key: keyPem };
  };
  let current = issue("first");
  const listener = new XdsListener({
    grpc: new Server(),
    tls: () => current,
    maxConnections: 10,
    onConnectionLimit: assert.fail,
    admit: () => "accept",
    clock: new VirtualClock(),
    logger: silentLogger,
  });
  await listener.listen({ host: "127.0.0.1", port: 0 });
  t.after(() => void listener.close(0));
  const open = async () => {
    const session = connect(`https://127.0.0.1:${listener.port}`, { ca: current.ca });
    t.after(() => session.destroy());
    await once(session, "remoteSettings");
    return session;
  };
  const old = await open();
  current = issue("second");
  const renewed = await open();
  assert(!old.closed);
  listener.drain();
  await waitFor("both connections get GOAWAY", () => old.closed && renewed.closed);
  await open();
});

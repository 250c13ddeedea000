// A member that restarts without a quorum reports its health, but serves no data until its state is current.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { connect } from "node:tls";
import { freePorts } from "../../support/free-ports.ts";
import { waitFor } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";

const statusOf = (url: string, init?: RequestInit): Promise<number | undefined> =>
  fetch(url, init).then(
    async (response) => {
      await response.arrayBuffer();
      return response.status;
    },
    () => undefined,
  );

/** Offers both protocols, as curl and the kubelet do. */
async function negotiatedProtocol(port: number): Promise<unknown> {
  const socket = connect({ host: "127.0.0.1", port, ALPNProtocols: ["h2", "http/1.1"], rejectUnauthorized: false });
  await once(socket, "secureConnect");
  socket.destroy();
  return socket.alpnProtocol;
}

test("a member restarted without a quorum is live but not ready, and serves once the quorum is back", async () => {
  await using cluster = await Cluster.start({ size: 2, hasNetwork: false });
  const [a, b] = cluster.members as [ClusterMember, ClusterMember];
  await Promise.all([a.process.kill(), b.process.kill()]);
  const [metricsPort, tlsPort] = (await freePorts(2)) as [number, number];
  const metricsUrl = `http://127.0.0.1:${metricsPort}`;
  const clientUrls = `${a.endpoint},https://127.0.0.1:${tlsPort}`;
  a.process.start([`--listen-metrics-urls=${metricsUrl}`, `--listen-client-urls=${clientUrls}`, "--auto-tls"]);

  for (const url of [a.endpoint, metricsUrl]) {
    await waitFor(`${url}/livez`, async () => (await statusOf(`${url}/livez`)) === 200);
    assert.equal(await statusOf(`${url}/readyz`), 503);
    assert.equal(await statusOf(`${url}/health`), 503);
    assert.match(await (await fetch(`${url}/metrics`)).text(), /^etcd_server_has_leader 0$/m);
  }
  assert.equal(await negotiatedProtocol(tlsPort), "http/1.1");
  // Its state may be older than what it served before the restart, including its users and permissions.
  const read = { method: "POST", body: '{"key":"aw==","serializable":true}' };
  assert.equal(await statusOf(`${a.endpoint}/v3/kv/range`, read), 503);
  const range = () => a.wire.call("KV/Range", { key: Buffer.from("k"), serializable: true });
  const rejected = await range();
  assert("status" in rejected && rejected.status.code === 14);
  assert(!a.process.isReady);

  b.process.start();
  await waitFor("ready", async () => (await statusOf(`${a.endpoint}/readyz`)) === 200, 60_000);
  assert.equal(await statusOf(`${a.endpoint}/v3/kv/range`, read), 200);
  await waitFor("gRPC is served", async () => "response" in (await range()));
  assert.equal(await negotiatedProtocol(tlsPort), "h2");
  assert.deepEqual(cluster.unexpectedEnds, []);
});

// The proxy cannot log in for its clients, so it must let them do it when it has to resume a watch.
import assert from "node:assert/strict";
import { test } from "node:test";
import { callAuth, connectTo, logIn, openWatch, startWithUsers } from "../../server/services/auth/open-streams.ts";
import { TcpProxy } from "../../support/tcp-proxy.ts";
import { startProxy } from "./support.ts";

test("a watch whose token is rejected after an upstream reconnect ends with UNAVAILABLE and resumes", async (t) => {
  const { server, anonymous } = await startWithUsers(t, ["alice"]);
  await callAuth(anonymous, "enable", {});
  const link = await TcpProxy.start(server.endpoint);
  t.after(() => link.close());
  const proxy = await startProxy(t, link.endpoint);
  const client = await connectTo(t, proxy.url);
  const raw = await openWatch(client, await logIn(client, "alice"));
  const resumed = (await connectTo(t, proxy.url, "alice")).watch("k", { resync: "error" });
  await resumed.ready;

  // A new password hash invalidates the token as its expiry does, without waiting for a TTL.
  await link.refuse();
  link.cut();
  const root = await connectTo(t, server.endpoint, "root");
  await callAuth(root, "userChangePassword", { name: "alice", password: "pw", hashedPassword: "" });
  const { revision } = await root.kv.put("k", "during the outage");
  await link.accept();

  assert.equal(await raw.next(), "ended: 14");
  assert.deepEqual(
    (await resumed.next()).value?.events.map(({ modRevision }) => modRevision),
    [revision],
  );
  // The token is rejected at once on a new stream, so a client that cannot log in does not reconnect forever.
  await assert.rejects(openWatch(client, "AAAAAAAAAAAAAAAA.1"), { actual: "canceled: invalid auth token" });
});

// Nothing of a request stays when its page has gone.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import type { Visitors } from "../../../server/console/auth.ts";
import { HealthWatch } from "../../../server/console/health/health-watch.ts";
import { Answering } from "../../../server/console/http/request-handler.ts";
import { silentLogger as logger } from "../../../server/lib/logger.ts";
import { systemClock as clock } from "../../../server/lib/system-clock.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { microtasks } from "../../support/virtual-clock.ts";

test("nothing is followed for a page that has left before it was known who asks", async (context) => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const server = createServer().listen(0, "127.0.0.1");
  context.after(() => server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const asking = get({ host: "127.0.0.1", port, headers: { "quorate-console": "page" } }).on("error", () => undefined);
  const [request, response] = await once(server, "request");
  const identified = once(response, "close").then(() => ({ client, user: undefined }));
  const visitors = { identify: () => identified, isOver: () => false } as unknown as Visitors;
  const health = new HealthWatch({ clock, tls: undefined, logger });
  const answering = new Answering({ visitors, health, mayWrite: false, version: "test", clock, logger });
  context.after(() => answering.close(1_000));
  answering.answer(request, response, "/keys/changes");
  asking.destroy();
  await identified;
  await microtasks();
  assert.deepEqual(client.inspect().watches, []);
});

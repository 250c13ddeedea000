// Hono's handlers can return a response of `fetch` by name. Its server replaces the global `Request` and `Response` before
// the first call, so this test needs a process of its own.
import { createServer } from "node:http";
import { test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import { Hono } from "hono";
import { Registry } from "../../../../recipes/index.ts";
import { eachTarget } from "../../support.ts";
import { listen, registerAll } from "../backends.ts";
import { compareRelays, startRelayedBackend } from "./relays.ts";

eachTarget((world) => {
  test("a handler can return the response, a clone or a copy, also behind middleware", async () => {
    const [registry, namePrefix] = [new Registry(await world.connect()), world.prefix()];
    using backend = await startRelayedBackend();
    await registerAll(registry, `${namePrefix}backend`, backend.address);
    await using byName = registry.createFetch({ namePrefix });
    const app = new Hono();
    app.use("/:side/middleware/*", async (context, next) => {
      context.res.headers.set("x-before", "1");
      await next();
      context.header("x-after", "1");
    });
    app.get("/:side/:use/:name", async ({ req }) => {
      const { side, use, name } = req.param();
      const response = await (side === "name"
        ? byName(`http://backend/${name}`)
        : fetch(`http://${backend.address}/${name}`));
      if (use === "cloned") return response.clone();
      return use === "wrapped" ? new Response(response.body, response) : response;
    });
    using server = await listen(createServer(getRequestListener(app.fetch)));
    const uses = ["returned", "cloned", "wrapped", "middleware"];
    await compareRelays(uses, (side, use, name) => `http://${server.address}/${side}/${use}/${name}`);
  });
});

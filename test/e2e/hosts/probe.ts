// Preloaded into each program of comparison.ts. The global `probe` is the program's work and cleanup, and all that it adds
// for Quorate, so that the same build runs with and without the packaged client.
import { once } from "node:events";
import { get, type Server } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import type * as Recipes from "../../../recipes/index.ts";
import type * as Sdk from "../../../sdk/index.ts";

const { use, name, background, peer, drainDelay } = JSON.parse(process.env["PROBE"]!);
const packageUrl = new URL("../../../quorate-client/index.mjs", import.meta.url).href;
const quorate: typeof Recipes & typeof Sdk = use === "none" ? undefined : await import(packageUrl);
const schema = { "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) } } as const;
const session = { ttl: "600s" } as const;
let service: Recipes.QuorateService | undefined;
let client: Sdk.Client | undefined;
let wasPinged = false;

async function consume(values: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of values);
}

const backgrounds: Record<string, (service: Recipes.QuorateService) => unknown> = {
  nothing: () => undefined,
  standby: ({ client }) => void new quorate.Election(client, `${name}/taken`).lead("me", () => undefined),
  leader: ({ client, signal }) =>
    new Promise<void>((resolve) => {
      void new quorate.Election(client, `${name}/held/election`).lead("me", () => {
        resolve();
        return once(signal, "abort");
      });
    }),
  subscriptions({ client }) {
    void consume(client.ref().watch(`${name}/key`));
    void consume(new quorate.Election(client, `${name}/taken`).observe());
  },
  async consumer({ client, signal }) {
    const queue = new quorate.Queue(client, `${name}/queue`);
    await queue.add("item");
    await new Promise<void>((resolve) =>
      queue.consume(async () => {
        resolve();
        await once(signal, "abort");
        await sleep(300);
        console.log("item finished");
      }),
    );
  },
  clone: ({ client }) => new quorate.Mutex(client.clone(), `${name}/held/clone`).acquire(),
  async services() {
    const other = await quorate.connectService({ session });
    await new quorate.Mutex(other.client, `${name}/held/other`).acquire();
  },
};

/** Takes long enough for a premature exit to cut it off, and needs the client at its end. */
async function finish(what: string): Promise<void> {
  await sleep(100);
  if (client !== undefined) await new quorate.Mutex(client, `${name}/${what}`).runExclusive(() => undefined);
  console.log(`probe: ${what} finished`);
}

const probe = {
  async start(server?: Server): Promise<void> {
    if (use === "connect") client = await quorate.connect(quorate.clientOptionsFromEnv({ session }));
    else if (use !== "none") {
      const instance = use === "named" ? { name, address: "127.0.0.1", drainDelay } : {};
      const config = (client: Sdk.Client) =>
        quorate.loadConfig({ schema, sources: [quorate.clusterSource(client, { prefix: `${name}/config/` })] });
      service = await quorate.connectService({ ...instance, session, config });
      client = service.client;
      if (use === "named") await service.serve(server ?? { port: Number(process.env["PORT"]) });
      await backgrounds[background]!(service);
    }
    if (client !== undefined) await new quorate.Mutex(client, `${name}/held/lock`).acquire();
    console.log("probe: started");
  },
  async respond(url: string): Promise<string> {
    if (url.endsWith("/work")) {
      const [response] = await once(get(`http://${peer}/hold`, { agent: false }), "response");
      response.resume();
      await finish("work");
    } else if (!wasPinged) {
      wasPinged = true;
      console.log("pinged");
    }
    return "done";
  },
  cleanup: () => finish("cleanup"),
  close: async () => service?.close(),
};
Object.assign(globalThis, { probe });

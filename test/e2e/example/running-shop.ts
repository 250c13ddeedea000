// Starts the example application as a user does, for its test and for the demo.
import assert from "node:assert/strict";
import { join } from "node:path";
import { Registry } from "../../../recipes/index.ts";
import { type Client, clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { distDir } from "../../support/built.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";

export const examplePath = (program: string): string => join(distDir, "examples", `${program}.js`);

export interface RunningShop extends AsyncDisposable {
  readonly main: TestProcess;
  /** Connected as root. */
  readonly client: Client;
  /** The process IDs of a program. */
  pids(program: string): readonly number[];
  /** Orders an article from any instance of the shop. */
  order(article: string): Promise<{ number: number; price: number }>;
}

export async function startShop(): Promise<RunningShop> {
  const main = launchNode([examplePath("main")], { cleanupSignal: "SIGTERM", stopTimeoutMs: 60_000 });
  try {
    await main.waitForOutput(/export QUORATECTL_.*\n/, 180_000);
    const [, endpoints, user] = /ENDPOINTS=(\S+) QUORATECTL_USER=(\S+)/.exec(main.output)!;
    const env = { QUORATECTL_ENDPOINTS: endpoints, QUORATECTL_USER: user };
    const client = await connect(clientOptionsFromEnv({}, env));
    const fetch = new Registry(client).createFetch();
    return {
      main,
      client,
      pids: (program) =>
        [...main.output.matchAll(new RegExp(`started ${program} \\(process (\\d+)`, "g"))].map(([, pid]) =>
          Number(pid),
        ),
      async order(article) {
        const response = await fetch(`http://shop/orders/${article}`, { method: "POST" });
        const body = await response.text();
        assert.equal(response.status, 201, `${body}\n${main.output}`);
        return JSON.parse(body);
      },
      async [Symbol.asyncDispose]() {
        await fetch.close();
        await client.close();
        await main.stop();
      },
    };
  } catch (error) {
    await main.stop();
    throw error;
  }
}

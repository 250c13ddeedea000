// Runs `quorate registry serve` as a child process.

import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import type { TestProcess } from "../../support/process.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { ask } from "../../tools/discovery/http-support.ts";
import { startBackground } from "./background-program.ts";

export interface DiscoveryProcess extends AsyncDisposable {
  readonly program: TestProcess;
  readonly dnsPort: number;
  readonly httpPort: number;
  readonly url: string;
}

export const endpointsOf = (members: readonly ServerUnderTest[]): string[] => members.map(({ endpoint }) => endpoint);

/** Resolves when the server has loaded the registry. */
export async function startDiscoveryProcess(
  members: readonly ServerUnderTest[],
  flags: readonly string[] = [],
): Promise<DiscoveryProcess> {
  const [dnsPort, httpPort] = (await freePorts(2)) as [number, number];
  const addresses = [`--dns-addr=127.0.0.1:${dnsPort}`, `--http-addr=127.0.0.1:${httpPort}`];
  const args = [quorateProgram, "registry", "serve", `--endpoints=${endpointsOf(members)}`, ...addresses, ...flags];
  const program = startBackground({ program: process.execPath, args });
  const url = `http://127.0.0.1:${httpPort}`;
  await waitWhileRunning(program, "discovery is ready", async () => (await tryGet(`${url}/ready`)) !== undefined);
  return { program, dnsPort, httpPort, url, [Symbol.asyncDispose]: () => program[Symbol.asyncDispose]() };
}

/** Returns the body of a 200 response, and otherwise `undefined`. */
export async function tryGet(url: string): Promise<string | undefined> {
  const reply = await ask(url).catch(() => undefined);
  return reply?.status === 200 ? reply.text : undefined;
}

/** Waits for a condition. If the program exits or the wait times out, the error includes the program's output. */
export async function waitWhileRunning(
  program: TestProcess,
  what: string,
  condition: () => boolean | Promise<boolean>,
): Promise<void> {
  const check = (): boolean | Promise<boolean> => {
    if (!program.isRunning) throw new Error(`the program exited before ${what}`);
    return condition();
  };
  await waitFor(what, check, 180_000, 200).catch((error: Error) => {
    throw new Error(`${error.message}\n${program.output}`);
  });
}

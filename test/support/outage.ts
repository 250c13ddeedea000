import { waitFor } from "./wait.ts";

/** A `TcpProxy`, or a `Route` of the simulator. */
export interface RefusingProxy {
  readonly endpoint: string;
  refuse(): Promise<void> | void;
  accept(): Promise<void> | void;
}

/** Cuts a reader of the registry off for long enough that it assumes an outage, runs `meanwhile`, and reconnects it. */
export async function outage(
  proxy: RefusingProxy,
  reader: { staleForMs(): number },
  meanwhile: () => Promise<unknown> = async () => undefined,
): Promise<void> {
  await waitFor("the reader is connected", () => reader.staleForMs() === 0);
  await proxy.refuse();
  await waitFor("the reader notices the outage", () => reader.staleForMs() > 0);
  const ageMs = reader.staleForMs();
  await waitFor("the outage has lasted a second", () => reader.staleForMs() > ageMs + 1100);
  await meanwhile();
  await proxy.accept();
}

// A client process of the `jobs` benchmark. It runs rows side by side, and prints their figures as JSON.
import type { Access } from "../systems/system.ts";
import { rows } from "./rows.ts";
import type { OpenStore, Store } from "./stores/store.ts";

export interface Request {
  readonly access: Access;
  readonly rowNames: readonly string[];
  readonly durationMs: number;
  /** How long the rows run before they are measured. Default: 0. */
  readonly warmUpMs?: number;
  /** The members that clients connect to in turn. 0 is the leader. */
  readonly members: readonly number[];
}

const { access, rowNames, durationMs, warmUpMs, members } = JSON.parse(process.argv[2]!) as Request;
const endpoints = members.map((member) => [access.endpoint, ...access.followers][member]!);
const stores: Store[] = [];
let clients = 0;

async function open(): Promise<Store> {
  const endpoint = endpoints[clients++ % endpoints.length]!;
  // The import is part of the row `startup`.
  const library: { open: OpenStore } = await import(`./stores/${access.kind}.ts`);
  const store = await library.open({ ...access, endpoint });
  stores.push(store);
  return store;
}

// Some libraries do not keep the process alive while they wait for an event.
setInterval(() => undefined, 60_000);
const selected = rows.filter(({ name }) => rowNames.includes(name));

async function measure(pass: string, durationMs: number): Promise<number[]> {
  clients = 0;
  const figures = await Promise.all(
    selected.map((row) => row.measure({ open, name: `${row.name}-${pass}-${process.pid}`, durationMs })),
  );
  // Callers close before the owner of their instances, so that they do not follow its removals.
  for (const store of stores.splice(0).reverse()) await store.close();
  return figures;
}

if (warmUpMs) await measure("warm", warmUpMs);
const figures = await measure("timed", durationMs);
process.stdout.write(JSON.stringify(figures), () => process.exit());

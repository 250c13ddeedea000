// Runs the benchmark again in a network namespace where every link has a delay.
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { launch, mustRun } from "../../support/process.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { timeOnce } from "../lib/repeat.ts";
import { median } from "../lib/statistics.ts";
import type { SystemName } from "../systems/systems.ts";

const variable = "QUORATE_BENCH_DELAYED";

/** Whether this process is the one that {@link runDelayed} has started. */
export const isDelayed: boolean = process.env[variable] !== undefined;

/** Resolves with the exit status of `npm run bench -- jobs ARGS`. Needs root, Go and iproute2. */
export async function runDelayed(roundTripMs: number, systems: SystemName[], args: readonly string[]): Promise<number> {
  // The namespace cannot download anything.
  if (systems.includes("etcd"))
    await mustRun(join(repositoryRoot, "scripts/get-etcd"), ["3.7"], { timeoutMs: 600_000 });
  if (systems.includes("Consul"))
    await mustRun(join(repositoryRoot, "scripts/get-program"), ["consul"], { timeoutMs: 600_000 });
  using directory = scopedTempDir();
  const program = join(directory.path, "delay-line");
  await mustRun("go", ["build", "-buildvcs=false", "-o", program, "."], {
    cwd: join(import.meta.dirname, "delay-line"),
  });
  const command = [process.execPath, join(import.meta.dirname, "../main.ts"), "jobs", ...args];
  const env = { ...process.env, [variable]: "yes" };
  const options = { env, stdout: "inherit", stderr: "inherit" } as const;
  const { child } = launch("unshare", ["--net", program, `${roundTripMs / 2}ms`, ...command], options);
  const [status] = await once(child, "exit");
  return status ?? 1;
}

/** Returns the median time in which one byte is echoed over TCP. */
export async function measureRoundTripMs(): Promise<number> {
  await using server = createServer({ noDelay: true }, (socket) => socket.pipe(socket)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const socket = connect({ host: "127.0.0.1", port: (server.address() as AddressInfo).port, noDelay: true });
  const samples: number[] = [];
  const echo = (): Promise<unknown> => {
    socket.write("a");
    return once(socket, "data");
  };
  while (samples.length < 300) samples.push(await timeOnce(echo));
  socket.end();
  return median(samples);
}

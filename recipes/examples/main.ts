// Runs the example shop: an in-memory server (unless SHOP_ENDPOINT is set) and two processes of each program. Start
// order does not matter, because each program waits for its dependencies.
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";

const given = process.env["SHOP_ENDPOINT"];
const server = given === undefined ? await (await import("quorate/testing")).startTestServer() : undefined;
const endpoint = given ?? server?.endpoint;
console.log(`connecting to ${endpoint}`);

const isCompiled = extname(fileURLToPath(import.meta.url)) === ".js";
const start = (program: string): ChildProcess =>
  fork(fileURLToPath(new URL(`${program}${isCompiled ? ".js" : ".ts"}`, import.meta.url)), {
    env: { ...process.env, SHOP_ENDPOINT: endpoint },
  });
const programs = ["shop", "prices", "worker", "shop", "prices", "worker"].map(start);

async function end(signal: NodeJS.Signals): Promise<void> {
  const running = programs.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
  const ended = running.map((program) => once(program, "exit"));
  // The terminal sends SIGINT to the whole process group. A second signal would skip the graceful shutdown.
  if (signal !== "SIGINT") for (const program of running) program.kill(signal);
  await Promise.all(ended);
  await server?.close();
  console.log("shutdown complete");
}
for (const signal of ["SIGTERM", "SIGINT"] as const) process.once(signal, () => void end(signal));

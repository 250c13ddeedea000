// Runs the example shop: an in-memory server with auth enabled, and two processes of each program.
//
//   shop (NestJS) --HTTP--> prices (Fastify) --gRPC--> stock (Express)
//   shop --HTTP--> stock;  shop --queue--> worker
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { startTestServer } from "quorate/testing";
import { clientOptionsFromEnv, connect, Registry } from "quorate-client";
import { enableAuth, type Program } from "./roles.ts";

const server = await startTestServer();
const anonymous = await connect(server.endpoint);
const logins = await enableAuth(anonymous);
await anonymous.close();
const envOf = (user: Program | "root") => ({ QUORATECTL_ENDPOINTS: server.endpoint, QUORATECTL_USER: logins[user] });
// The user's own settings are meant for another cluster.
const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(QUORATE|ETCDCTL)/.test(name)));

function start(program: Program): ChildProcess {
  const child = fork(new URL(`${program}.js`, import.meta.url), { env: { ...inherited, ...envOf(program) } });
  console.log(`started ${program} (process ${child.pid})`);
  return child;
}
const children = (["shop", "prices", "stock", "worker"] as const).flatMap((program) => [
  start(program),
  start(program),
]);

const operator = await connect(clientOptionsFromEnv({}, envOf("root")));
const catalog = await new Registry(operator).openCatalog();

async function stop(signal: NodeJS.Signals): Promise<void> {
  const running = children.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
  const exits = running.map((child) => once(child, "exit"));
  // The terminal sends SIGINT to the whole process group. A second signal would skip the graceful shutdown.
  if (signal !== "SIGINT") for (const child of running) child.kill(signal);
  const failures = (await Promise.all(exits)).filter(([code]) => code !== 0).length;
  await operator.close();
  await server.close();
  console.log(failures === 0 ? "shutdown complete" : `${failures} processes failed to shut down`);
  process.exit(failures === 0 ? 0 : 1);
}
for (const signal of ["SIGTERM", "SIGINT"] as const) process.once(signal, () => void stop(signal));

const listed = (name: string) => catalog.instances(name).filter(({ state }) => state === "listed");
while (["shop", "prices", "stock"].some((name) => listed(name).length < 2)) await once(catalog, "change");
console.log(`
The shop is ready. Try:
  curl -X POST http://${listed("shop")[0]?.address}/orders/apple
  export QUORATECTL_ENDPOINTS=${server.endpoint} QUORATECTL_USER=${logins.root}
  npx quorate service list
  echo 'discountPercent: 20' | npx quorate config publish config/prices -
`);

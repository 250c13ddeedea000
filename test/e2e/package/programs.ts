// A small user program in variants for each module system, test runner and compiler. It connects, writes, locks,
// watches and exits.

/** The environment variable that holds the server's endpoint. */
export const endpointVariable = "QUORATE_ENDPOINT";

const names = "{ connect, IndeterminateError, Mutex, op }";
/** Split up, so that import scanners do not mistake these strings for imports of this file. */
const from = (specifier: string): string => `${"from"} ${JSON.stringify(specifier)}`;

export const importLine = `import ${names} ${from("quorate-client")};\n`;
export const requireLine = `const ${names} = require("quorate-client");\n`;

/** The body of an async function. It is valid as JavaScript and as strict TypeScript. */
export const work = `
  const client = await connect(process.env[${JSON.stringify(endpointVariable)}] ?? "");
  const key = "greetings/" + process.pid;
  const { revision } = await client.kv.put(key, "hello");
  await new Mutex(client, "locks/" + key).runExclusive(async (lock) => {
    await lock.commit(client.txn().then(op.put(key, "goodbye")));
  });
  let seen = "";
  for await (const batch of client.watch(key, { startRevision: revision })) {
    for (const event of batch.events) if (event.type === "put") seen += event.kv.value + " ";
    if (seen.length >= 14) break;
  }
  if (seen !== "hello goodbye ") throw new Error("seen: " + seen);
  await client.close();
  if (new IndeterminateError("lost").outcome !== "unknown") throw new Error("errors have no outcome");
`;

export const mainFunction = `async function main() {${work}}\n`;
export const program = `${mainFunction}main().then(() => console.log("done"), (error) => { console.error(error); process.exitCode = 1; });
`;

/**
 * An ES module that also fails on a warning, and validates a release. That uses a worker thread, whose script a bundle lacks.
 */
export const portabilityProgram = `${importLine}
import assert ${from("node:assert")};
import { ConfigReleases, loadConfig, releaseSource } ${from("quorate-client")};
import { z } ${from("zod")};
process.on("warning", (warning) => { throw warning; });
${mainFunction}
await main();

const client = await connect(process.env.${endpointVariable});
const name = "releases/" + process.pid;
const releases = new ConfigReleases(client, name);
await releases.publish({ retries: 1 });
const config = await loadConfig({ schema: z.object({ retries: z.number().max(5) }), sources: [releaseSource(client, name, { required: false })] });
// The instance registers its schema with its first report.
while ((await releases.status()).instances.length === 0) await new Promise((resolve) => setTimeout(resolve, 20));
await assert.rejects(releases.publish({ retries: 6 }), /6 is greater than 5/);
await config.close();
await client.close();
`;

/** Checks that `import` and `require` return the same classes. */
export const identities = `
const assert = require("node:assert");
const name = "quorate-client";
const required = require(name);
import(name).then((imported) => {
  const names = Object.keys(required);
  assert(names.length > 20);
  for (const key of names) assert.strictEqual(imported[key], required[key], key);
  console.log("done");
});
`;

/** Loads grpc-js twice, as happens when the application depends on another version, and checks a server's error. */
export const secondGrpcCopy = `
require(require.resolve("nice-grpc", { paths: [require.resolve("quorate-client")] }));
for (const file of Object.keys(require.cache)) if (file.includes("grpc-js")) delete require.cache[file];
require("quorate-client").connect(process.env.${endpointVariable}).then(async (client) => {
  await require("node:assert").rejects(client.kv.put("a", "b", { leaseId: 5n }), { code: "LEASE_NOT_FOUND" });
  await client.close();
  console.log("done");
});
`;

/** Uses important types, so that a wrong or missing declaration fails to compile. */
export const typedProgram = `${importLine}
import * as api ${from("quorate-client")};
import type { KeyValue, WatchBatch } ${from("quorate-client")};
import { type ServiceEndpoint, type HeldLock, Registry } ${from("quorate-client")};
${program}
export const text = (entry: KeyValue<string>): string => entry.value;
export const revisionOf = (batch: WatchBatch<string>): bigint => batch.revision;
export const isHeld = (lock: HeldLock): boolean => lock.signal.aborted === false;
export const addressOf = (endpoint: ServiceEndpoint): string => endpoint.address;
// @ts-expect-error A declaration that could not be found would be any, and everything would compile.
export const wrong: number = new IndeterminateError("lost").code;
export const classes = [Registry, api.Mutex];

// @ts-expect-error Only connect() creates a client.
export const newClient = () => new api.Client();
// @ts-expect-error Only loadConfig() creates a configuration.
export const newConfig = () => new api.Config();
// @ts-expect-error Only connectService() creates a service.
export const newService = () => new api.QuorateService();
// The signature of app.get() in NestJS.
declare function inject<T = any>(token: (new (...args: any[]) => T) | Function | string): T;
export const injected = (): api.Kv => inject(api.Client).kv;
// @ts-expect-error The result is a client, not any.
export const injectedWrongly = (): number => inject(api.Client);
export const errors = [new api.QuorateError("UNAVAILABLE", "down", { outcome: "unknown" }), new api.TimeoutError("late")];
// @ts-expect-error The first argument is a code.
export const errorWithoutCode = () => new api.QuorateError("down");

export async function typeArguments(client: api.Client, codec: api.Codec<number>): Promise<number | undefined> {
  // @ts-expect-error Without a codec, values are strings.
  await client.kv.get<number>("k");
  // @ts-expect-error
  await client.kv.get<number>("k", { serializable: true });
  // @ts-expect-error
  await client.kv.list<number>("k", {});
  // @ts-expect-error
  await client.kv.delete<number>("k", {});
  // @ts-expect-error
  client.kv.scan<number>({ prefix: "k" }, {});
  // @ts-expect-error
  client.kv.history<number>("k", {});
  // @ts-expect-error
  client.watch<number>("k", {});
  // @ts-expect-error
  client.watchCollection<number>({ prefix: "k" }, {});
  // @ts-expect-error
  api.op.get<number>("k", {});
  // @ts-expect-error
  api.op.list<number>("k", {});
  // @ts-expect-error
  api.op.delete<number>("k", {});
  // @ts-expect-error
  new api.Queue<number>(client, "q");
  // @ts-expect-error
  new api.Topic<number>(client, "t", {});
  // @ts-expect-error
  new api.SharedValue<number>(client, "v");
  // @ts-expect-error Without a schema, metadata is unknown.
  await new Registry(client).resolve<number>("service", {});
  return (await client.kv.get("k", { codec }))?.value;
}

export const source: api.ConfigSource = api.defaultsSource({});
// @ts-expect-error Custom sources are not supported.
export const customSource: api.ConfigSource = { kind: "static", name: "custom" };
`;

/**
 * Checks that the framework entry points use the classes of the main one, however each is loaded. A second copy of a
 * class would be a different injection token.
 */
export const frameworkIdentities = (isEsm: boolean): string => {
  const load = (binding: string, specifier: string): string =>
    isEsm ? `import ${binding} ${from(specifier)};` : `const ${binding} = require(${JSON.stringify(specifier)});`;
  return `
${load("{ QuorateModule }", "quorate-client/nestjs")}
${load("{ Module }", "@nestjs/common")}
${load("{ fastifyQuorate }", "quorate-client/fastify")}
${load("{ fastify }", "fastify")}
${load("{ Client, QuorateService }", "quorate-client")}
(async () => {
  if (!QuorateModule.forRoot().exports.includes(Client) || !Module) throw new Error("NestJS has a second copy");
  const app = fastify();
  await app.register(fastifyQuorate, { connection: { endpoints: process.env[${JSON.stringify(endpointVariable)}] } });
  if (!(app.quorate instanceof QuorateService)) throw new Error("Fastify has a second copy");
  await app.close();
  console.log("done");
})();
`;
};

/** A NestJS application in the usual style. `main` registers it, calls it by name, runs a job and closes it. */
export const nestProgram = (adapter: "express" | "fastify"): string => `
import assert ${from("node:assert")};
import { Controller, Get, Injectable, Module, Param } ${from("@nestjs/common")};
import { NestFactory } ${from("@nestjs/core")};
import { ${adapter === "express" ? "Express" : "Fastify"}Adapter as Adapter } ${from(`@nestjs/platform-${adapter}`)};
import { Client, QuorateService, type ScheduleContext } ${from("quorate-client")};
import { ClusterCron, currentLock, InjectFetch, QuorateModule, WithLock } ${from("quorate-client/nestjs")};

const prefix = "nest-" + process.pid + "/";

@Injectable()
class Jobs {
  onRun: (slot: Date) => void = () => undefined;
  instancesAtDestroy: number | undefined;
  constructor(private readonly client: Client, @InjectFetch() readonly fetch: typeof globalThis.fetch) {}
  @ClusterCron(prefix + "job", "* * * * * *")
  run({ scheduledAt }: ScheduleContext): void {
    this.onRun(scheduledAt);
  }
  async onModuleDestroy(): Promise<void> {
    this.instancesAtDestroy = await this.client.kv.count({ prefix: prefix + "app/" });
  }
}

@Controller()
class Locked {
  @Get(":id")
  @WithLock((id: string) => prefix + "locks/" + id)
  async get(@Param("id") id: string): Promise<string> {
    return id + " " + typeof currentLock().token;
  }
}

export class Mismatched {
  // @ts-expect-error The name's parameter is not the method's.
  @WithLock((id: number) => "locks/" + id)
  async get(_id: string): Promise<void> {}
}

const connection = { endpoints: process.env[${JSON.stringify(endpointVariable)}] ?? "" };
@Module({
  imports: [QuorateModule.forRoot({ name: prefix + "app", connection, fetch: { namePrefix: prefix }, drainDelay: 0 })],
  controllers: [Locked],
  providers: [Jobs],
})
class AppModule {}

async function main(): Promise<void> {
  const app = await NestFactory.create(AppModule, new Adapter(), { logger: ["error", "warn"] });
  await app.listen(0, "127.0.0.1");
  await app.get(QuorateService).waitForRegistration();
  const [jobs, client] = [app.get(Jobs), app.get(Client)];
  assert.strictEqual(await (await jobs.fetch("http://app/7")).text(), "7 bigint");
  await new Promise((resolve) => (jobs.onRun = resolve));
  await app.close();
  assert.deepStrictEqual([jobs.instancesAtDestroy, client.state].join(), "0,closed");
}
`;

/** A Fastify application that compiles only if the decorator and the declared configuration are typed. */
export const fastifyProgram = `
import { fastify } ${from("fastify")};
import { fastifyQuorate } ${from("quorate-client/fastify")};
declare module "quorate-client/fastify" {
  interface QuorateTypes { config: { limit: number } }
}
export const app = fastify();
app.register(fastifyQuorate, { name: "typed" });
export const limit = (): number => app.quorate.config.current.limit;
// @ts-expect-error The configuration has no such field.
export const wrong = (): unknown => app.quorate.config.current.other;
`;

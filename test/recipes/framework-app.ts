// An application on the framework named by its argument, configured only by the environment. It prints its lifecycle.
// Its worker, and requests to /held, finish when the parent sends "worker" or "request".
import { EventEmitter, once } from "node:events";
import { connectService, QuorateService } from "../../recipes/index.ts";

const [kind = "", name] = process.argv.slice(2);
const options = { name, drainDelay: 10 };
const messages = new EventEmitter();
process.on("message", (message) => messages.emit(String(message)));

function attach(service: QuorateService): void {
  service.addWorker(async () => {
    console.log("worker stopping");
    await once(messages, "worker");
    await service.client.kv.put(`${name}/.worker`, "finished");
  });
  service.addResource(() => console.log(`resource closed while the client is ${service.client.state}`));
}

async function respond(url: string | undefined): Promise<string> {
  if (url !== "/held") return "ok";
  console.log("request held");
  await once(messages, "request");
  console.log("request finished");
  return "finished";
}
const middleware = async (request: { url?: string }, response: { end(body: string): void }): Promise<void> =>
  response.end(await respond(request.url));

if (kind === "express") {
  const { default: express } = await import("express");
  const service = await connectService(options);
  attach(service);
  await service.serve(express().use(middleware).listen(0, "127.0.0.1"));
} else if (kind.startsWith("fastify")) {
  const [{ fastify }, { fastifyQuorate }] = [await import("fastify"), await import("../../recipes/fastify/index.ts")];
  const app = fastify();
  const isClosedByApp = kind === "fastify with app.close()";
  await app.register(fastifyQuorate, options);
  if (isClosedByApp) process.once("SIGTERM", () => app.close().then(() => process.disconnect()));
  attach(app.quorate);
  app.get("/*", (request) => respond(request.url));
  await app.listen({ port: 0, host: "127.0.0.1" });
} else {
  const [{ Module }, { NestFactory }] = [await import("@nestjs/common"), await import("@nestjs/core")];
  const { QuorateModule } = await import("../../recipes/nestjs/index.ts");
  @Module({ imports: [QuorateModule.forRoot(options)] })
  class AppModule {
    onModuleDestroy(): void {
      console.log("application hook");
    }
  }
  const app = await NestFactory.create(AppModule, { logger: false, return503OnClosing: true });
  attach(app.get(QuorateService));
  if (kind === "nest with enableShutdownHooks") app.enableShutdownHooks();
  const flush = async (): Promise<void> => undefined;
  if (kind === "nest with a listener that flushes") {
    const { diag, DiagConsoleLogger } = await import("@opentelemetry/api");
    diag.setLogger(new DiagConsoleLogger());
    process.on("SIGTERM", flush).once("beforeExit", flush);
  }
  await app.use(middleware).listen(0, "127.0.0.1");
}

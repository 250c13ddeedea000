// An application on the framework named by its argument, configured only by the environment. It prints its lifecycle.
// Its lock callback, and requests to /held, finish when the parent sends "callback" or "request".
import { EventEmitter, once } from "node:events";
import { connectService, Mutex, QuorateService } from "../../../recipes/index.ts";

const [kind = "", name] = process.argv.slice(2);
const options = { name, drainDelay: 10 };
const messages = new EventEmitter();
process.on("message", (message) => messages.emit(String(message)));

function attach(service: QuorateService): Promise<void> {
  return new Promise((resolve) => {
    void new Mutex(service.client, `${name}/lock`).runExclusive(async () => {
      resolve();
      await once(service.signal, "abort");
      console.log("callback stopping");
      await once(messages, "callback");
      await service.client.kv.put(`${name}/.callback`, "finished");
    });
  });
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
  const service = await connectService({ ...options, exitOn: ["SIGTERM"] });
  await attach(service);
  await service.serve(express().use(middleware).listen(0, "127.0.0.1"));
} else if (kind === "fastify") {
  const [{ fastify }, { fastifyQuorate }] = [
    await import("fastify"),
    await import("../../../recipes/fastify/index.ts"),
  ];
  const app = fastify();
  await app.register(fastifyQuorate, options);
  process.once("SIGTERM", () => app.close().then(() => process.disconnect!()));
  app.addHook("onClose", async () => console.log("application hook"));
  if (name !== "forbidden") await attach(app.quorate);
  app.get("/*", (request) => respond(request.url));
  await app.listen({ port: 0, host: "127.0.0.1" });
} else {
  const [{ Module }, { NestFactory }] = [await import("@nestjs/common"), await import("@nestjs/core")];
  const { QuorateModule } = await import("../../../recipes/nestjs/index.ts");
  class AppModule {
    onApplicationShutdown(): void {
      console.log("application hook");
    }
  }
  Module({ imports: [QuorateModule.forRoot(options)] })(AppModule);
  const app = await NestFactory.create(AppModule, { logger: false, return503OnClosing: true });
  if (name !== "forbidden") await attach(app.get(QuorateService));
  app.enableShutdownHooks();
  await app.use(middleware).listen(0, "127.0.0.1");
}

// Tests of the NestJS providers and decorators. frameworks.nightly-test.ts covers registration and signals.
// tsconfig.json enables decorator syntax only for the examples and the tests. The adapters do not use it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Controller, Get, HttpCode, Injectable, Module, type ModuleMetadata, Param, Scope } from "@nestjs/common";
import { NestApplicationContext, NestFactory } from "@nestjs/core";
import { ClientTCP, MessagePattern } from "@nestjs/microservices";
import { firstValueFrom } from "rxjs";
import { z } from "zod";
import { createDeferred } from "../../../lib/async/abort.ts";
import {
  Config,
  clusterSource,
  loadConfig,
  Mutex,
  QuorateService,
  Registry,
  type ScheduleContext,
} from "../../../recipes/index.ts";
import { ClusterCron, currentLock, InjectFetch, QuorateModule, WithLock } from "../../../recipes/nestjs/index.ts";
import { Client } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, isRefused } from "../support.ts";

const quiet = { logger: false, abortOnError: false } as const;

/** Values of `Transport` in `@nestjs/microservices`, which `createMicroservice` loads. */
const transports = { tcp: 0, grpc: 4 } as const;

function moduleOf(metadata: ModuleMetadata): new () => object {
  @Module(metadata)
  class AppModule {}
  return AppModule;
}

eachTarget((world) => {
  // The tests run concurrently, and NestJS loads its transports synchronously, which could fail a timed connect.
  const quorate = (options: object = {}) =>
    QuorateModule.forRoot({
      connection: { endpoints: world.server.endpoint, lazy: true },
      drainDelay: 0,
      ...options,
    });

  test("forRootAsync provides the client, a live configuration and a fetch that finds services", async (t) => {
    const prefix = world.prefix();
    await (await world.connect()).kv.put(`${prefix}config/greeting`, "hello");
    @Controller()
    class Greeter {
      readonly config: Config<{ greeting: string }>;
      readonly fetch: typeof fetch;
      constructor(config: Config<{ greeting: string }>, @InjectFetch() serviceFetch: typeof fetch) {
        this.config = config;
        this.fetch = serviceFetch;
      }
      @Get()
      greet(): string {
        return this.config.current.greeting;
      }
    }
    const settings = moduleOf({ providers: [{ provide: "URL", useValue: world.server.endpoint }], exports: ["URL"] });
    const module = QuorateModule.forRootAsync({
      imports: [settings],
      inject: ["URL"],
      useFactory: async (endpoints: string) => ({
        ...{
          name: `${prefix}greeter`,
          connection: { endpoints, lazy: true },
          fetch: { namePrefix: prefix },
          drainDelay: 0,
        },
        config: (client) =>
          loadConfig({
            schema: z.object({ greeting: z.string() }),
            sources: [clusterSource(client, { prefix: `${prefix}config/` })],
          }),
      }),
    });
    const app = await NestFactory.create(moduleOf({ imports: [module], controllers: [Greeter] }), quiet);
    t.after(() => app.close());
    await app.listen(0, "127.0.0.1");
    await app.get(QuorateService).waitForRegistration();
    const greet = async (): Promise<string> => (await app.get(Greeter).fetch("http://greeter/")).text();
    assert.equal(await greet(), "hello");
    await app.get(Client).kv.put(`${prefix}config/greeting`, "hi");
    await waitFor("the change is applied", async () => (await greet()) === "hi");
    await app.close();
    assert.equal(app.get(Client).state, "closed");
  });

  test("@WithLock excludes other instances, keeps the route in any order, and works in request scope", async (t) => {
    const prefix = world.prefix();
    @Controller({ scope: Scope.REQUEST })
    class Orders {
      @WithLock((id: string) => `${prefix}${id}`)
      @Get("below/:id")
      @HttpCode(202)
      async below(@Param("id") _id: string): Promise<string> {
        return String(currentLock().token);
      }
      @Get("above")
      @WithLock(`${prefix}7`, { timeout: 1 })
      async above(): Promise<void> {}
    }
    const app = await NestFactory.create(moduleOf({ imports: [quorate()], controllers: [Orders] }), quiet);
    t.after(() => app.close());
    await app.listen(0, "127.0.0.1");
    const url = await app.getUrl();
    const mutex = new Mutex(await world.connect(), `${prefix}7`);
    const held = await mutex.acquire();
    assert.equal((await fetch(`${url}/above`)).status, 500);
    assert.equal((await fetch(`${url}/below/8`)).status, 202);
    const waiting = fetch(`${url}/below/7`);
    await waitFor("the request waits for the lock", async () => (await mutex.inspect()).waiters.length === 1);
    await held.release();
    assert(BigInt(await (await waiting).text()) > held.token);
    assert.throws(currentLock, /not inside a @WithLock method/);
    await assert.rejects(new Orders().above(), /failed to lock Orders.above: NestJS has not injected/);
  });

  test("@ClusterCron runs each slot on one instance, and finishes its run before providers are destroyed", async (t) => {
    const name = `${world.prefix()}job`;
    const runs: { readonly slot: number; readonly by: Jobs }[] = [];
    const finish = new EventTarget();
    @Injectable()
    class Jobs {
      readonly events: string[] = [];
      @WithLock(`${name}-lock`)
      @ClusterCron(name, "* * * * * *")
      async run({ scheduledAt: slot }: ScheduleContext): Promise<void> {
        if (runs.push({ slot: slot.getTime(), by: this }) === 1) await once(finish, "finish");
        this.events.push("ran");
      }
      onModuleDestroy(): void {
        this.events.push("destroyed");
      }
    }
    const providers = [Jobs, { provide: "alias", useExisting: Jobs }];
    const start = () => NestFactory.createApplicationContext(moduleOf({ imports: [quorate()], providers }), quiet);
    const apps = [await start(), await start()];
    t.after(() => Promise.all(apps.map((app) => app.close())));
    await waitFor("the job runs", () => runs.length === 1);
    const leader = apps.find((app) => app.get(Jobs) === runs[0]!.by)!;
    const closed = leader.close();
    await waitFor("the shutdown starts", () => leader.get(QuorateService).signal.aborted);
    finish.dispatchEvent(new Event("finish"));
    await closed;
    assert.deepEqual(runs[0]!.by.events, ["ran", "destroyed"]);
    await waitFor("the other instance takes over", () => runs.length > 1);
    assert(runs[1]!.by !== runs[0]!.by && runs[1]!.slot > runs[0]!.slot);
  });

  test("a job runs whose @ClusterCron comes from another copy of the package", async (t) => {
    const copy = await import(new URL("../../../recipes/nestjs/decorators.ts?copy", import.meta.url).href);
    assert.notEqual(copy.ClusterCron, ClusterCron);
    let hasRun = false;
    class Jobs {
      @copy.ClusterCron(`${world.prefix()}job`, "* * * * * *")
      run(): void {
        hasRun = true;
      }
    }
    const app = await NestFactory.createApplicationContext(
      moduleOf({ imports: [quorate()], providers: [Jobs] }),
      quiet,
    );
    t.after(() => app.close());
    await waitFor("the job runs", () => hasRun);
  });

  test("a cron job that could never run prevents the start", async () => {
    const name = `${world.prefix()}job`;
    @Injectable({ scope: Scope.REQUEST })
    class Scoped {
      @ClusterCron(name, "0 3 * * *") run(): void {}
    }
    @Injectable()
    class Twice {
      @ClusterCron(name, "0 3 * * *") first(): void {}
      @ClusterCron(name, "0 4 * * *") second(): void {}
    }
    for (const [provider, error] of [
      [Scoped, /failed to schedule Scoped.run: @ClusterCron requires the default scope/],
      [Twice, /failed to schedule Twice.second: another method already has the job name/],
    ] as const) {
      const app = await NestFactory.create(moduleOf({ imports: [quorate()], providers: [provider] }), quiet);
      await assert.rejects(app.init(), error).finally(() => app.close());
    }
  });

  for (const kind of ["tcp", "grpc"] as const) {
    test(`a ${kind} microservice registers once it listens, and deregisters before it stops listening`, async (t) => {
      const name = `${world.prefix()}micro`;
      const [port] = (await freePorts(1)) as [number];
      const address = `127.0.0.1:${port}`;
      const protoPath = join(tempDir(t), "empty.proto");
      writeFileSync(protoPath, 'syntax = "proto3"; package shop; message Empty {}');
      const options = kind === "tcp" ? { host: "127.0.0.1", port } : { url: address, package: "shop", protoPath };
      const create = (more: object) =>
        NestFactory.createMicroservice<object>(moduleOf({ imports: [quorate({ name, ...more })] }), {
          ...{ ...quiet, transport: transports[kind], options },
        });
      if (kind === "grpc") {
        const unknownPort = await create({});
        await assert
          .rejects(unknownPort.listen(), /set the option address to host:port/)
          .finally(() => unknownPort.close());
      }
      const app = await create(kind === "grpc" ? { address } : {});
      t.after(() => app.close());
      await app.listen();
      const service = app.get(QuorateService);
      assert.equal((await service.waitForRegistration({ timeout: "30s" })).address, address);
      const registry = new Registry(await world.connect());
      let seen: unknown;
      service.signal.addEventListener("abort", () => (seen = service.registration?.state));
      await app.close();
      assert.deepEqual([seen, await registry.inspect(name), await isRefused(port)], ["closed", [], true]);
    });
  }

  for (const [title, kind] of [
    ["a microservice finishes a running handler", "microservice"],
    ["a microservice finishes a running handler after the hooks that a signal runs", "hooks first"],
    ["a hybrid application finishes a running handler", "hybrid"],
  ] as const) {
    test(`with gracefulShutdown, ${title}`, async (t) => {
      const [started, finished] = [createDeferred<void>(), createDeferred<string>()];
      t.after(() => finished.resolve("the test has ended"));
      @Controller()
      class Handlers {
        @MessagePattern("held")
        held(): Promise<string> {
          started.resolve();
          return finished.promise;
        }
      }
      const [port] = (await freePorts(1)) as [number];
      const settings = { transport: transports.tcp, options: { host: "127.0.0.1", port, gracefulShutdown: true } };
      const imports = [quorate({ gracePeriod: "10m" })];
      const root = moduleOf({ imports, controllers: [Handlers] });
      const hybrid = kind === "hybrid" ? await NestFactory.create(root, quiet) : undefined;
      const microservice =
        hybrid?.connectMicroservice<object>(settings) ??
        (await NestFactory.createMicroservice<object>(root, { ...quiet, ...settings }));
      await microservice.listen();
      await hybrid?.init();
      const client = (hybrid ?? microservice).get(Client);
      const caller = new ClientTCP(settings.options);
      t.after(() => caller.close());
      const response = firstValueFrom(caller.send("held", {})).catch(String);
      await started.promise;

      // `enableShutdownHooks` takes the path of the base class, which closes the transport after the first hooks.
      const closed =
        kind === "hooks first"
          ? NestApplicationContext.prototype.close.call(microservice)
          : (hybrid ?? microservice).close();
      await waitFor("the transport stops listening", () => isRefused(port));
      assert.equal(await new Mutex(client, `${world.prefix()}lock`).runExclusive(() => "open"), "open");
      finished.resolve("finished");
      assert.equal(await response, "finished");
      await closed;
      assert.equal(client.state, "closed");
    });
  }

  test("onApplicationShutdown waits for a callback that has started after the drain", async () => {
    const [started, finished, events] = [createDeferred<void>(), createDeferred<void>(), [] as string[]];
    @Injectable()
    class Pool {
      onApplicationShutdown(): void {
        events.push("hook");
      }
    }
    const root = moduleOf({ imports: [quorate({ gracePeriod: "10m" })], providers: [Pool] });
    const app = await NestFactory.createApplicationContext(root, quiet);
    const service = app.get(QuorateService);
    await service.drain();
    const mutex = new Mutex(service.client, `${world.prefix()}lock`);
    const running = mutex.runExclusive(async () => {
      started.resolve();
      await finished.promise;
      events.push("callback");
    });
    await started.promise;
    const closed = app.close();
    await mutex.inspect();
    finished.resolve();
    await Promise.all([running, closed]);
    assert.deepEqual(events, ["callback", "hook"]);
  });

  test("settings that cannot take effect prevent the start", async () => {
    const name = `${world.prefix()}unused`;
    const start = (imports: NonNullable<ModuleMetadata["imports"]>, options: object = {}) =>
      NestFactory.createApplicationContext(moduleOf({ imports }), { ...quiet, ...options });
    const feature = moduleOf({ imports: [quorate()] });
    await assert.rejects(start([quorate({ name }), feature]), /forRoot\(\) is imported more than once/);
    await assert.rejects(start([quorate(), quorate({ name })], { snapshot: true }), /imported more than once/);
    await assert.rejects(start([quorate({ name })]), /failed to register .*: the application has no server/);
    await assert.rejects(start([quorate({ exitOn: ["SIGTERM"] } as never)]), /invalid exitOn/);
    await assert.rejects(
      start([quorate({ zone: "a" })]),
      /invalid zone: the instance is not registered without a name/,
    );
    assert.throws(() => {
      class Static {
        @ClusterCron(name, "0 3 * * *") static run(): void {}
        instanceMethod(): void {}
      }
      return Static;
    }, /failed to apply @ClusterCron to run: expected a named instance method/);
  });

  test("an inherited @ClusterCron runs for each provider under its own name and the module's session", async (t) => {
    const prefix = world.prefix();
    const start = (name: string | ((provider: object) => string), ran = new Set<string>()) => {
      class Base {
        @ClusterCron(name, "* * * * * *") run(): void {
          ran.add(this.constructor.name);
        }
      }
      const providers = [class Mails extends Base {}, class Bills extends Base {}];
      return NestFactory.createApplicationContext(
        moduleOf({ imports: [quorate({ session: { ttl: "40s" } })], providers }),
        quiet,
      );
    };
    await assert.rejects(start(`${prefix}job`), /failed to schedule Bills.run: .* job name .*\(Mails.run\)/);
    const ran = new Set<string>();
    const app = await start((provider) => prefix + provider.constructor.name, ran);
    t.after(() => app.close());
    await waitFor("both providers run", () => ran.size === 2);
    const client = app.get(Client);
    const { leaseId } = (await client.kv.list({ prefix })).items.find((kv) => kv.leaseId !== 0n)!;
    assert.equal((await client.lease.timeToLive(leaseId))?.grantedTtlMs, 40_000);
  });
});

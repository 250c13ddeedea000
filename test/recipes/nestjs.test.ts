// Tests of the NestJS providers and decorators. frameworks.test.ts covers registration and signals.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Controller, Get, HttpCode, Injectable, Module, type ModuleMetadata, Param, Scope } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { z } from "zod";
import { Config, cluster, Locks, loadConfig, QuorateService, type ScheduleContext } from "../../recipes/index.ts";
import { ClusterCron, currentLock, InjectFetch, QuorateModule, WithLock } from "../../recipes/nestjs/index.ts";
import { Client } from "../../sdk/index.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget } from "./support.ts";

const quiet = { logger: false, abortOnError: false } as const;

function moduleOf(metadata: ModuleMetadata): new () => object {
  @Module(metadata)
  class AppModule {}
  return AppModule;
}

eachTarget((world) => {
  const quorate = (options: object = {}) =>
    QuorateModule.forRoot({ connection: { endpoints: world.server.endpoint }, drainDelay: 0, ...options });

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
        ...{ name: `${prefix}greeter`, connection: { endpoints }, fetch: { prefix }, drainDelay: 0 },
        config: (client) =>
          loadConfig({
            schema: z.object({ greeting: z.string() }),
            sources: [cluster(client, { prefix: `${prefix}config/` })],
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
    assert.equal(app.get(Client).status, "closed");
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
    const locks = new Locks(await world.connect(), { prefix });
    const held = await locks.acquire("7");
    assert.equal((await fetch(`${url}/above`)).status, 500);
    assert.equal((await fetch(`${url}/below/8`)).status, 202);
    const waiting = fetch(`${url}/below/7`);
    await waitFor("the request waits for the lock", async () => (await locks.inspect("7")).waiters.length === 1);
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
      async run({ slot }: ScheduleContext): Promise<void> {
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
});

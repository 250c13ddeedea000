// The shop service, on NestJS. GET /articles/ARTICLE returns the price, and POST /orders/ARTICLE places an order.
import { BadGatewayException, Controller, Get, Inject, Injectable, Module, Param, Post } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { Client, Counter, jsonCodec, op, Queue, type ScheduleContext } from "quorate-client";
import { ClusterCron, InjectFetch, QuorateModule, WithLock } from "quorate-client/nestjs";
import { order } from "./order.ts";

@Controller()
class ShopController {
  @Inject() readonly client!: Client;
  @InjectFetch() readonly fetch!: typeof fetch;

  @Get("articles/:article")
  article(@Param("article") article: string): Promise<{ price: number }> {
    return this.#call("GET", `http://prices/prices/${encodeURIComponent(article)}`);
  }

  // Each sale raises the price, so the orders of one article take turns across all instances.
  @Post("orders/:article")
  @WithLock((article: string) => `locks/articles/${encodeURIComponent(article)}`, { timeout: "30s" })
  async order(@Param("article") article: string): Promise<{ number: number; price: number }> {
    const { price } = await this.article(article);
    await this.#call("POST", `http://stock/sold/${encodeURIComponent(article)}`);
    const number = Number(await new Counter(this.client, "counters/orders").add());
    // Once queued, the order is durable and a worker will ship it.
    await new Queue(this.client, "queues/orders", { codec: jsonCodec(order) }).add({ number, article, price });
    return { number, price };
  }

  async #call<T>(method: string, url: string): Promise<T> {
    const response = await this.fetch(url, { method, signal: AbortSignal.timeout(10_000) });
    if (!response.ok) throw new BadGatewayException(`${url} responded with ${await response.text()}`);
    return (await response.json()) as T;
  }
}

@Injectable()
class Reports {
  @Inject() readonly client!: Client;

  @ClusterCron("jobs/report", "* * * * * *")
  async countShipments({ leadership }: ScheduleContext): Promise<void> {
    const shipped = await this.client.kv.count({ prefix: "shipped/" });
    await leadership.commit(this.client.txn().then(op.put("report", JSON.stringify({ shipped }))));
  }
}

@Module({ imports: [QuorateModule.forRoot({ name: "shop" })], controllers: [ShopController], providers: [Reports] })
class ShopModule {}

const app = await NestFactory.create(ShopModule, { logger: ["warn", "error"] });
app.enableShutdownHooks(["SIGTERM", "SIGINT"], { useProcessExit: true });
await app.listen(0, "127.0.0.1");

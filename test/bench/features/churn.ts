// A worker thread that registers an instance at one message and removes it at the next. Its CPU time is not the caller's.
import { on } from "node:events";
import { parentPort, workerData } from "node:worker_threads";
import { importClient } from "../systems/packaged-client.ts";
import type { Access } from "../systems/system.ts";

const { access, service } = workerData as { access: Access; service: string };
const { connect, Registry } = await importClient(access.directory!);
const registry = new Registry(await connect(access.endpoint));
let registration: AsyncDisposable | undefined;
for await (const _ of on(parentPort!, "message")) {
  await registration?.[Symbol.asyncDispose]();
  registration = registration ? undefined : await registry.register({ service, address: "127.0.0.1:8080", zone: "a" });
}

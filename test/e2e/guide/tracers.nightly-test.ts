// With the default auto-instrumentation of real tracers, an idle process creates no spans, the client keeps its pipeline or
// its batches, and `traceSpans` puts each call into the trace of its caller.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { targets } from "../../support/server-under-test.ts";
import { createProject, runProject } from "./js-examples.ts";

/** Each setup defines `api` and `inSpan`, and prints finished spans in the format of dd-trace's log exporter. */
const tracers = {
  "@opentelemetry/auto-instrumentations-node@0.85.0": `
    const api = require("@opentelemetry/api");
    const { NodeSDK } = require("@opentelemetry/sdk-node");
    const { getNodeAutoInstrumentations } = require("@opentelemetry/auto-instrumentations-node");
    const onEnd = (span) => console.log(JSON.stringify({ traces: [[{
      name: span.name, resource: "", start: span.startTime[0] * 1e9 + span.startTime[1], trace_id: span.spanContext().traceId,
    }]] }));
    const instrumentations = getNodeAutoInstrumentations();
    new NodeSDK({ instrumentations, spanProcessors: [{ onStart() {}, onEnd }], metricReaders: [], logRecordProcessors: [] }).start();
    const inSpan = (name, work) =>
      api.trace.getTracer("test").startActiveSpan(name, { root: true }, (span) => work().finally(() => span.end()));`,
  "dd-trace@6.24.0": `
    process.env.DD_INSTRUMENTATION_TELEMETRY_ENABLED = process.env.DD_REMOTE_CONFIGURATION_ENABLED = "false";
    const tracer = require("dd-trace").init({ experimental: { exporter: "log" } });
    new tracer.TracerProvider().register();
    const api = require("@opentelemetry/api");
    const inSpan = (name, work) => tracer.trace(name, { childOf: null }, work);`,
};

/** What a process may have started before it becomes idle. `call(name)` makes a call in a span of the application. */
const uses = {
  "connect alone": "",
  "a held lock": `await new q.Mutex(client, "lock").acquire();
    await new q.Mutex(client, "signal").acquire().then(({ signal }) => signal.addEventListener("abort", () => {}));
    await new q.Mutex(client, "callback").runExclusive(() => call("lock callback"));`,
  "waiting for locks": `for (const create of [
      (client) => new q.Mutex(client, "busy"),
      (client) => new q.ReadWriteLock(client, "shared").write,
      (client) => new q.Semaphore(client, "permits", { permits: 1 }),
    ]) {
      await create(other).acquire();
      untilClosed(create(client).acquire());
    }`,
  "a waiting election": `await new q.Election(other, "election").campaign("a");
    untilClosed(new q.Election(client, "election").campaign("b"));`,
  configuration: `const schema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } };
    const config = await q.loadConfig({ schema, sources: [q.clusterSource(client, { prefix: "config/", required: false })] });
    config.once("change", () => call("change listener"));
    await client.kv.put("config/a", "1");`,
  "a registration and a resolver": `const registry = new q.Registry(client);
    let checking;
    const run = async () => void (await (checking ??= call("health check")));
    await registry.register({ service: "billing", address: "127.0.0.1:1", check: { run } });
    await registry.resolve("billing");
    await registry.openCatalog();`,
  "a queue consumer": `const queue = new q.Queue(client, "queue");
    queue.consume(() => call("queue handler"));
    await inSpan("application: add", () => queue.add("item"));`,
  jobs: `q.startSchedule(client, "schedule", "0 0 29 2 *", () => {});
    q.startSingleton(client, "singleton", ({ signal }) => call("singleton").then(() => once(signal, "abort")));`,
};

const programOf = (setup: string) => `
  import { subscribe } from "node:diagnostics_channel";
  import { once } from "node:events";
  import { setTimeout } from "node:timers/promises";
  import { createRequire } from "node:module";
  const require = createRequire(import.meta.url);
  ${setup}
  // Tracers do not see the stream of the pipeline.
  subscribe("http2.client.stream.created", ({ headers }) => console.log("stream", headers[":path"]));
  const q = await import("quorate-client");
  q.traceSpans(api);
  const { startTestServer } = await import("quorate/testing");
  // etcd runs in real time, so its client probes more often.
  const { ETCD } = process.env;
  const server = ETCD ? undefined : await startTestServer();
  server?.setTime("2030-01-01T00:00:00Z");
  const clientOptions = server?.clientOptions ?? { endpoints: ETCD, liveness: { probeAfter: 500, deadAfter: "30s" } };
  const admin = await q.connect(clientOptions);
  await admin.auth.users.add("root", "secret");
  await admin.auth.roles.add("root");
  await admin.auth.users.grantRole("root", "root");
  await admin.auth.enable();
  await admin.close();
  const options = { ...clientOptions, credentials: { username: "root", password: "secret" } };
  const middleware = [(call, options) => call.next(call.request, options)];
  const [client, other] = [await q.connect(options), await q.connect({ ...options, middleware })];
  const call = (name) => inSpan("application: " + name, () => client.kv.put("key", name));
  const untilClosed = (waiting) => waiting.catch((error) => { if (!isClosing) throw error; });
  let isClosing = false;
  // The pauses keep other spans out of the period, because start times may be rounded to milliseconds.
  const period = async (name, work) => {
    await setTimeout(5);
    await inSpan("begin " + name, () => setTimeout(5));
    await work();
    await inSpan("end", () => setTimeout(5));
  };
  await call("first");
  ${Object.values(uses).join("\n")}
  // These calls share a message or a txn.
  await Promise.all([1, 2, 3].map((n) => inSpan("application: get " + n, () => client.kv.get("key"))));
  await client.maintenance.status();
  await inSpan("application: middleware", () => other.kv.put("key", "1"));
  // The first renewal opens the stream for keepalives.
  await (server?.advance("15s") ?? setTimeout(7000));
  await period("idle", () => server?.advance("130s") ?? setTimeout(8000));
  // The restart invalidates the auth tokens.
  await period("reconnect", async () => {
    await server?.restart();
    await server?.advance("20s");
  });
  await call("last");
  isClosing = true;
  await client.close();
  await other.close();
  await server?.close();`;

interface Span {
  readonly name: string;
  readonly resource: string;
  readonly start: number;
  readonly trace_id: string;
}

const titleOf = ({ name, resource }: Span): string => `${name} ${resource}`;

function countByTitle(spans: readonly Span[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const title of spans.map(titleOf)) counts[title] = (counts[title] ?? 0) + 1;
  return counts;
}

const applicationSpans = [
  ...["add", "change listener", "first", "get 1", "get 2", "get 3", "health check", "last", "lock callback"],
  ...["middleware", "queue handler", "singleton"],
];

describe("auto-instrumentation", { concurrency: 2 }, () => {
  const servers = targets();
  for (const [tracer, setup] of Object.entries(tracers)) {
    describe(tracer, { concurrency: 1 }, () => {
      for (const target of servers) {
        test(`on ${target.name}, it traces the application's calls, and no background calls`, async (t) => {
          const dir = await createProject(t, [tracer], programOf(setup));
          const etcd = target.name === "etcd" ? await target.start() : undefined;
          t.after(() => etcd?.dispose());
          const { stdout } = await runProject(dir, { ETCD: etcd?.endpoint });
          const lines = stdout.split("\n").filter((line) => line.startsWith('{"traces"'));
          const spans = lines
            .flatMap((line): Span[] => JSON.parse(line).traces.flat())
            .sort((a, b) => a.start - b.start);
          const during = (period: string): Span[] => {
            const begin = spans.findIndex(({ name }) => name === `begin ${period}`);
            assert.notEqual(begin, -1);
            return spans.slice(
              begin + 1,
              spans.findIndex(({ name }, index) => index > begin && name === "end"),
            );
          };
          const callsOf = ({ trace_id }: Span) =>
            spans.filter((one) => one.trace_id === trace_id && /KV\//.test(titleOf(one)));
          const application = spans.filter(({ name }) => name.startsWith("application: "));
          const isStream = (span: Span): boolean =>
            /Watch\/Watch|LeaseKeepAlive|Pipeline\/Calls|LeaseBinding\/Bind/.test(titleOf(span));
          const isSocket = ({ name }: Span): boolean => /^(tcp.connect|dns.lookup)$/.test(name);
          const traceIds = new Set(application.map(({ trace_id }) => trace_id));
          assert.deepEqual(
            {
              idle: countByTitle(during("idle")),
              // Tracers wrap every socket and every gRPC stream of the process.
              reconnect: countByTitle(during("reconnect").filter((span) => !isSocket(span) && !isStream(span))),
              probes: countByTitle(spans.filter((span) => /Health/.test(titleOf(span)))),
              // A stream outlasts the caller that has caused it to open.
              streamsOfCallers: countByTitle(spans.filter((span) => isStream(span) && traceIds.has(span.trace_id))),
              hasPipeline: /^stream .*Pipeline\/Calls$/m.test(stdout),
              traced: application
                .filter((span) => callsOf(span).length > 0)
                .map(({ name }) => name)
                .sort(),
              // Adding to a new queue also creates it.
              withManyCalls: application.filter((span) => callsOf(span).length > 1).map(({ name }) => name),
              withoutParent: spans.filter((span) => /Maintenance\/Status/.test(titleOf(span))).length,
            },
            {
              idle: {},
              reconnect: {},
              probes: {},
              streamsOfCallers: {},
              hasPipeline: target.name === "quorate",
              traced: applicationSpans.map((name) => `application: ${name}`),
              withManyCalls: ["application: add"],
              withoutParent: 1,
            },
          );
        });
      }
    });
  }
});

// `quorate service`: listing services, and registering instances only while they are healthy.
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import { Registry, type Resolver } from "../../../../recipes/index.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { isAlive, launchNode, type TestProcess } from "../../../support/process.ts";
import { type ServerUnderTest, type Target, targets } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, longTimeouts, runInProcess } from "../run-program.ts";

const scratch = mkdtempSync(join(tmpdir(), "quorate-service-"));
after(() => rmSync(scratch, { recursive: true, force: true }));

/** An HTTP server whose health is controlled by a file and that prints the signals it receives. */
const program = `
const { appendFileSync, readFileSync } = require("node:fs");
const [port, log, health] = process.argv.slice(1);
const say = (text) => appendFileSync(log, text + "\\n");
const server = require("node:http").createServer((_, response) => {
  response.statusCode = Number(readFileSync(health, "utf8"));
  response.end();
});
server.listen(Number(port), "127.0.0.1", () => say("serving " + process.pid));
for (const name of ["SIGTERM", "SIGHUP"]) process.on(name, () => say(name));
process.on("SIGINT", () => process.exit(7));
`;

for (const target of targets()) defineTests(target);

function defineTests(target: Target): void {
  let server: ServerUnderTest;
  let client: Client;
  let registry: Registry;
  before(async () => {
    server = await target.start();
    client = await connect(server.endpoint);
    registry = new Registry(client);
  });
  after(async () => {
    await client.close();
    await server.dispose();
  });
  const on = (name: string, body: () => Promise<void>): void => void test(`${name} (${target.name})`, body);
  const run = (...args: readonly string[]) => runInProcess(["--endpoints", server.endpoint, "service", ...args]);

  const start = (...args: readonly string[]) => launch("service", ...args);

  function launch(...args: readonly string[]): TestProcess {
    const env = { ...cleanEnvironment(), ...longTimeouts };
    const child = launchNode([quorateProgram, "--endpoints", server.endpoint, ...args], {
      stdout: "ignore",
      env,
    });
    after(() => child.kill());
    return child;
  }

  /** Starts the program above under `service register`. */
  async function startProgram(service: string, ...flags: readonly string[]) {
    const [port] = await freePorts(1);
    const files = mkdtempSync(join(scratch, "p-"));
    const [log, health] = [join(files, "log"), join(files, "health")];
    writeFileSync(log, "");
    writeFileSync(health, "200");
    const address = `127.0.0.1:${port}`;
    const running = start(
      ...["register", service, "--address", address, "--check-http", `http://${address}/`, "--check-interval=50ms"],
      ...["--check-timeout=20s", ...flags, "--", process.execPath, "-e", program, `${port}`, log, health],
    );
    const lines = (): string[] => readFileSync(log, "utf8").trim().split("\n");
    const setHealth = (status: number): void => {
      // The program must never read an empty file.
      writeFileSync(`${health}.tmp`, String(status));
      renameSync(`${health}.tmp`, health);
    };
    const pid = (): number => Number(lines()[0]!.split(" ")[1]);
    return Object.assign(running, { address, lines, setHealth, programPid: pid });
  }

  const isListed = (resolver: Resolver): boolean => resolver.endpoints.length === 1;
  const resolve = (service: string): Promise<Resolver> => registry.resolve(service, { keepLast: 0 });

  on("list and show print JSON to a pipe, and a table or names on request", async () => {
    const one = await registry.register({ service: "shop/a", address: "10.0.0.1:80", zone: "eu-1", weight: 2 });
    const two = await registry.register({ service: "shop/b", address: "10.0.0.2:80" });
    const list = await run("list", "shop/");
    assert.equal(list.status, 0, list.stderr);
    const [a, b] = JSON.parse(list.stdout.toString()) as { name: string; instances: number; revision: number }[];
    assert.deepEqual([a?.name, a?.instances, b?.name], ["shop/a", 1, "shop/b"]);
    assert(a!.revision > 0);
    assert.equal((await run("list", "shop/", "-w", "simple")).stdout.toString(), "shop/a\nshop/b\n");
    assert.match(
      (await run("list", "-w", "table")).stdout.toString(),
      /│ SERVICE │ INSTANCES │.*\n.*\n│ shop\/a +│ +1 │/,
    );
    const show = JSON.parse((await run("show", "shop/a")).stdout.toString()) as {
      instances: { [name: string]: unknown }[];
    };
    const { since, lease, expiresInSeconds, revision, key, ...rest } = show.instances[0]!;
    assert.deepEqual(rest, {
      address: "10.0.0.1:80",
      zone: "eu-1",
      weight: 2,
      state: "listed",
      metadata: { zone: "eu-1" },
      instanceId: one.registrationId,
      ...{ id: "10.0.0.1:80", kind: "process", checks: [], isCheckerMissing: false, annotations: {} },
      ttlSeconds: 15,
    });
    assert(!Number.isNaN(Date.parse(String(since))) && revision === Number(a!.revision) && key === one.key);
    assert.equal(lease, one.session!.id.toString(16));
    assert(Number(expiresInSeconds) > 0);
    assert.match(
      (await run("show", "shop/a", "-w=table")).stdout.toString(),
      /│ 10\.0\.0\.1:80 │ eu-1 │ +2 │ listed │/,
    );
    const unknown = await run("show", "shop/c");
    assert.deepEqual([unknown.status, unknown.stdout.length], [1, 0]);
    assert.match(unknown.stderr, /shop\/c has no instances under "services\/shop\/c\/": run quorate service list/);
    await Promise.all([one.close(), two.close()]);
  });

  on("invalid registrations are rejected with a hint before the program starts", async () => {
    const marker = join(scratch, "never");
    const program = ["--", "sh", "-c", `echo > ${marker}`];
    for (const [args, expected] of [
      [["register", "s", ...program], /run quorate service register NAME --address HOST:PORT\n/],
      [["register", "s", "--address=a:1", "sh"], /and a program after --: run quorate service register/],
      [
        ["register", "s", "--address=0.0.0.0:80", ...program],
        /invalid address "0\.0\.0\.0:80": .*use an address that clients can/,
      ],
      [["register", "s", "--address=a:1", "--metadata={", ...program], /--metadata: expected JSON/],
      [
        ["register", "s", "--address=a:1", "--zone=z", "--metadata=1", ...program],
        /--metadata: expected a JSON object/,
      ],
      [["register", "s", "--address=a:1", "--weight=-1", ...program], /--weight: expected a non-negative number/],
      [["register", "s", "--address=a:1", "--check-http=x", ...program], /--check-http: expected a URL/],
      [["register", "s", "--address=a:1", "--check-tcp=a:1", "--check-command=x", ...program], /mutually exclusive/],
      [["register", "s/", "--address=a:1", ...program], /expected no trailing slash/],
      [["register", "s"], /run quorate service register NAME --address HOST:PORT\n/],
      [["add-persistent", "s", "--address=a:1", "--check-tcp=a"], /--check-tcp: expected host:port/],
      [["drain", "s"], /run quorate service drain <name> <instance>/],
      [["set-weight", "s", "a:1", "heavy"], /invalid weight: expected a non-negative number/],
      [["register", "s", "--address=a:1", "--drain-delay=1s"], /--drain-delay requires a program/],
      [["register", "s", "--address=a:1", "--ttl=2s", ...program], /--ttl: expected at least 4s/],
      [["show"], /run quorate service list/],
    ] as const) {
      const { status, stderr } = await run(...args);
      assert.equal(status, 128, stderr);
      assert.match(stderr, expected);
    }
    assert.throws(() => readFileSync(marker), /ENOENT/);
    const missing = await run("register", "s", "--address=a:1", "--", "/no/such/program");
    assert.deepEqual(
      [missing.status, missing.stderr],
      [1, "Error: failed to run /no/such/program: spawn /no/such/program ENOENT\n"],
    );
  });

  on("an unhealthy instance is shown with its reason, and can be drained, resumed and given a weight", async () => {
    let failure: string | undefined;
    const check = { run: () => assert(failure === undefined, failure), interval: 10, timeout: "1m" } as const;
    await using registration = await registry.register({ service: "ops", address: "a:1", check });
    const output = async (...args: readonly string[]) => (await run(...args, "--command-timeout=1m")).stdout.toString();
    assert.equal(await output("set-weight", "ops", "a:1", "2.5"), "ops at a:1 has weight 2.5\n");
    assert.equal(await output("drain", "ops", "a:1"), "ops at a:1 is drained\n");
    assert.deepEqual([registration.state, registration.weight], ["drained", 2.5]);
    assert.match(await output("list", "ops", "-w=table"), /│ ops +│ +0 │ +0 │ +1 │/);
    assert.equal(await output("resume", "ops", "a:1"), "ops at a:1 is resumed\n");
    failure = "disk\n\u001b[2Jfull";
    await waitFor("it is shown", async () =>
      / unhealthy │ disk \[2Jfull │/.test(await output("show", "ops", "-w=table")),
    );
    assert.equal(await output("show", "ops", "-w=simple"), "");
    assert.match((await run("drain", "ops", "b:1")).stderr, /ops has no instance b:1: run quorate service show ops/);
    assert.match((await run("delete-persistent", "ops", "a:1")).stderr, /not a persistent instance/);

    const { id: leaseId } = await client.lease.grant({ ttl: "60s" });
    await client.kv.put(`services/user.rpc/${leaseId}`, "10.0.0.7:8080", { leaseId });
    assert.match(await output("show", "user.rpc", "-w=table"), /│ 10\.0\.0\.7:8080 │.* listed \(go-zero\) │/);
    const { status, stderr } = await run("drain", "user.rpc", "10.0.0.7:8080");
    assert.deepEqual([status, /does not support this/.test(stderr)], [1, true]);
    await client.lease.revoke(leaseId);
  });

  on("a persistent instance is added, checked by registry serve and deleted", async () => {
    const address = server.endpoint.replace("http://", "");
    const added = await run("add-persistent", "db", `--address=${address}`, "--id=main", `--check-tcp=${address}`);
    assert.equal(added.status, 0, added.stderr);
    for (const args of [["list"], ["show", "db"]]) {
      assert.match((await run(...args)).stderr, /no health checker is running for db.*quorate registry serve/);
    }
    const checker = launch("registry", "serve", `--check-allow=${address}`);
    await waitFor("it is listed", async () => (await registry.inspect("db"))[0]?.state === "listed");
    const shown = await run("show", "db", "-w=simple");
    assert.deepEqual([shown.stdout.toString(), shown.stderr], [`${address}\n`, ""]);
    checker.signal("SIGTERM");
    await checker.exited;
    assert.equal((await registry.inspect("db"))[0]?.isCheckerMissing, true, "the checker resigned");
    assert.equal((await run("delete-persistent", "db", "main")).stdout.toString(), "instance main of db is deleted\n");
    assert.deepEqual(await registry.inspect("db"), []);

    const local = ["add-persistent", "db", "--address=10.0.0.5:5432", "--id=main", "--check-tcp=localhost:5432"];
    assert.match((await run(...local)).stderr, /name the host with --check-run-on/);
    assert.equal((await run(...local, "--check-run-on=10.0.0.5")).stderr, "");
    assert.match((await registry.inspect("db"))[0]!.reason!, /no result from a health checker on 10\.0\.0\.5/);
    await run("delete-persistent", "db", "main");
  });

  on("register keeps an instance registered until it is interrupted", async () => {
    await using resolver = await resolve("registered");
    const running = start("register", "registered", "--address=10.0.0.1:80", "--zone=eu-1", '--metadata={"version":2}');
    await waitFor("the instance is registered", () => isListed(resolver));
    assert.deepEqual(resolver.endpoints[0]!.metadata, { version: 2, zone: "eu-1" });
    running.signal("SIGINT");
    assert.deepEqual(await running.exited, [0, null], running.stderr);
    assert.equal((await registry.inspect("registered")).length, 0);
  });

  on("a program is registered while healthy, and is deregistered before it receives SIGTERM", async () => {
    await using resolver = await resolve("web");
    const running = await startProgram("web", "--drain-delay=1h");
    await waitFor("the instance is registered", () => isListed(resolver));
    assert.equal(resolver.endpoints[0]!.address, running.address);
    running.setHealth(503);
    await waitFor("the instance is deregistered", () => !isListed(resolver));
    await waitFor("the failed check is logged", () =>
      /web at .* is unhealthy: health check failed: .* returned HTTP status 503/.test(running.stderr),
    );
    running.setHealth(204);
    await waitFor("the instance is registered again", () => isListed(resolver));
    running.signal("SIGHUP");
    await waitFor("SIGHUP is forwarded", () => running.lines().includes("SIGHUP"));
    running.signal("SIGTERM");
    await waitFor("the instance is deregistered", () => !isListed(resolver));
    assert.equal(running.lines().includes("SIGTERM"), false, "clients have time to notice");
    running.signal("SIGTERM");
    await waitFor("a second signal skips the drain delay", () => running.lines().includes("SIGTERM"));
    // The command waits for the program to exit.
    assert(isAlive(running.programPid()));
    running.signal("SIGINT");
    assert.deepEqual(await running.exited, [7, null], running.stderr);
    assert.equal(isAlive(running.programPid()), false);
  });

  on("a program that exits is deregistered immediately, and its exit status is propagated", async () => {
    await using resolver = await resolve("short");
    const running = await startProgram("short", "--ttl=10m");
    await waitFor("the instance is registered", () => isListed(resolver));
    process.kill(running.programPid(), "SIGKILL");
    assert.deepEqual(await running.exited, [137, null], running.stderr);
    await waitFor("the instance is deregistered", () => !isListed(resolver));
    const { status } = await run("register", "s", "--address=a:1", "--", "sh", "-c", "exit 3");
    assert.equal(status, 3);
  });

  on("killing the command also kills the program", async () => {
    await using resolver = await resolve("orphan");
    const log = join(mkdtempSync(join(scratch, "o-")), "log");
    const script = `sleep 1000 & echo "$$ $!" > ${log}; wait`;
    const running = start("register", "orphan", "--address=a:1", "--", "sh", "-c", script);
    await waitFor("the instance is registered", () => isListed(resolver));
    await waitFor("the program runs", () => {
      try {
        return readFileSync(log, "utf8").endsWith("\n");
      } catch {
        return false;
      }
    });
    const pids = readFileSync(log, "utf8").trim().split(" ").map(Number);
    assert.deepEqual(pids.map(isAlive), [true, true]);
    running.signal("SIGKILL");
    await running.exited;
    await waitFor("both processes have exited", () => !pids.some(isAlive));
  });

  on("a permission error prints a hint and stops the unregistered program", async () => {
    await using guarded = await target.start();
    await using root = await connect(guarded.endpoint);
    await root.auth.users.add("root", "root");
    await root.auth.users.grantRole("root", "root");
    await root.auth.users.add("guest", "guest");
    await root.auth.enable();
    const asGuest = (...args: readonly string[]) =>
      runInProcess(["--endpoints", guarded.endpoint, "--user=guest:guest", "service", ...args]);
    for (const [args, permission] of [
      [["list"], "read services/ --prefix, or specify a prefix that the user can read"],
      [["list", "shop/"], "read services/shop/ --prefix"],
      [["show", "shop"], "read services/shop/ --prefix"],
      [["register", "shop", "--address=a:1"], "readwrite services/shop/ --prefix"],
      [["register", "shop", "--address=a:1", "--", "sleep", "1000"], "readwrite services/shop/ --prefix"],
    ] as const) {
      const { status, stderr } = await asGuest(...args);
      assert.equal(status, 1);
      assert(stderr.includes(`run quorate role grant-permission ROLE ${permission}\nAdd this line`), stderr);
    }
  });

  on("each type of health check passes, or reports why it failed", async () => {
    const service = new grpc.Server();
    let servingStatus = 1;
    const identity = (bytes: Buffer): Buffer => bytes;
    const check = { path: "/grpc.health.v1.Health/Check", requestStream: false, responseStream: false } as const;
    const coded = {
      requestSerialize: identity,
      requestDeserialize: identity,
      responseSerialize: identity,
      responseDeserialize: identity,
    };
    const handler: grpc.handleUnaryCall<Buffer, Buffer> = ({ request }, callback) => {
      // Field 1: the name of the service.
      if (request.subarray(2).toString() === "known") callback(null, Buffer.from([0x08, servingStatus]));
      else callback({ code: grpc.status.NOT_FOUND });
    };
    service.addService({ check: { ...check, ...coded } }, { check: handler });
    const port = await new Promise<number>((resolve, reject) => {
      service.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (error, bound) =>
        error === null ? resolve(bound) : reject(error),
      );
    });
    try {
      const [closed] = await freePorts(1);
      const cases = [
        [`--check-grpc=127.0.0.1:${port}/known`, undefined],
        [`--check-grpc=127.0.0.1:${port}/other`, /unknown service "other"/],
        [`--check-grpc=127.0.0.1:${closed}`, /ECONNREFUSED/],
        [`--check-tcp=127.0.0.1:${port}`, undefined],
        [`--check-tcp=127.0.0.1:${closed}`, /ECONNREFUSED/],
        ["--check-command=test 1 = 1", undefined],
        ["--check-command=echo too hot >&2; exit 4", /exit status 4: too hot/],
      ] as const;
      await Promise.all(
        cases.map(async ([flag, reason], index) => {
          await using resolver = await resolve(`checked-${index}`);
          const running = start("register", `checked-${index}`, "--address=a:1", "--check-timeout=20s", flag);
          if (reason === undefined) await waitFor(flag, () => isListed(resolver));
          // A failing check is reported as a warning.
          else await waitFor(flag, () => reason.test(running.stderr));
          assert.equal(isListed(resolver), reason === undefined);
          running.signal("SIGTERM");
          assert.deepEqual(await running.exited, [0, null], running.stderr);
        }),
      );
      await using resolver = await resolve("serving");
      const flags = ["--check-interval=50ms", "--check-timeout=20s", `--check-grpc=127.0.0.1:${port}/known`];
      const running = start("register", "serving", "--address=a:1", ...flags);
      await waitFor("the instance is registered", () => isListed(resolver));
      servingStatus = 2;
      await waitFor("the instance is deregistered", () => !isListed(resolver));
      await waitFor("the failed check is logged", () =>
        running.stderr.includes("health check failed: status is NOT_SERVING"),
      );
      running.signal("SIGTERM");
      await running.exited;
    } finally {
      service.forceShutdown();
    }
  });
}

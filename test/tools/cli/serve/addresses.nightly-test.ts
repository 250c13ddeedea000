// Members at new addresses, each in its own network namespace and with default settings.
import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { cpSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import type { Finding } from "../../../../tools/diagnostics/index.ts";
import { isLongRun } from "../../../support/iterations.ts";
import { hasNamespaces, type Machine, VirtualNetwork } from "../../../support/network-namespaces.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { run, type TestProcess } from "../../../support/process.ts";
import { asTerminal, joinFlagsOf } from "../../../support/secure-cluster.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, longTimeouts } from "../run-program.ts";

const skip = !(await hasNamespaces()) && "requires iproute2 and network namespaces";
const ready = "ready to serve client requests";

async function createHost(network: VirtualNetwork, dir: string, number: number) {
  const machine = await network.createMachine(number);
  const cwd = join(dir, `${number}`);
  mkdirSync(cwd);
  const env = { ...cleanEnvironment(), ...longTimeouts, HOME: cwd, XDG_CONFIG_HOME: "", XDG_STATE_HOME: "" };
  const node = (...args: string[]) => machine.launch(process.execPath, args, { cwd, env });
  let args: readonly string[] = [];
  const host = {
    cwd,
    node,
    address: machine.address,
    member: undefined as unknown as TestProcess,
    /** Starts the member, by default with its previous arguments. `HOST` stands for the current address. */
    start(newArgs = args, ...more: string[]): TestProcess {
      args = newArgs;
      host.member = node(quorateProgram, ...args.map((arg) => arg.replace("HOST", host.address)), ...more);
      return host.member;
    },
    async must(...words: string[]): Promise<string> {
      const child = node(quorateProgram, ...words);
      assert.equal((await child.closed)[0], 0, child.output);
      return child.stdout;
    },
    /** Stops the member, and gives the machine another address. */
    async move(to: number): Promise<void> {
      await host.member.stop();
      host.address = `10.77.0.${to}`;
      const child = machine.launch("sh", ["-ec", `ip address flush eth0; ip address add ${host.address}/24 dev eth0`]);
      assert.equal((await child.closed)[0], 0, child.output);
    },
    async setLink(state: "up" | "down"): Promise<void> {
      assert.equal((await machine.launch("ip", ["link", "set", "eth0", state]).closed)[0], 0);
    },
    /** Runs doctor until it reports `code`, and returns its findings with that one first. */
    async diagnose(code: Finding["code"], ...flags: string[]): Promise<readonly [Finding, ...Finding[]]> {
      let findings: Finding[] = [];
      const isFound = async (): Promise<boolean> => {
        const child = node(quorateProgram, "doctor", "--dial-timeout=2s", ...flags);
        await child.closed;
        findings = JSON.parse(child.stdout);
        return findings.some((finding) => finding.code === code);
      };
      await waitFor(code, isFound, 90_000).catch((error) => assert.fail(`${error}\n${JSON.stringify(findings)}`));
      // A member that only has a new address must be neither removed nor lost to `--force-new-cluster`.
      assert.doesNotMatch(JSON.stringify(findings), /member remove|force-new-cluster/);
      return [findings.find((finding) => finding.code === code)!, ...findings];
    },
    follow: ({ advice }: Finding): Promise<string> => host.must(...advice!.replaceAll("'", "").split(" ").slice(1)),
  };
  return host;
}

type Host = Awaited<ReturnType<typeof createHost>>;

function hostsOf(t: TestContext): (number: number) => Promise<Host> {
  const network = new VirtualNetwork();
  t.after(() => network.close());
  const dir = tempDir(t);
  return (number) => createHost(network, dir, number);
}

const plaintextFlags = [
  ...["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://HOST:2379"],
  ...["--listen-peer-urls=http://0.0.0.0:2380", "--initial-advertise-peer-urls=http://HOST:2380"],
];

/** Starts the first member, and returns the arguments with which others join it. */
async function found(host: Host, isManaged: boolean): Promise<string[]> {
  await host.start(isManaged ? ["init"] : plaintextFlags).waitForOutput(isManaged ? "recovery key" : ready);
  if (isManaged) return [...joinFlagsOf(await host.must("token", "create"))];
  return [...plaintextFlags, `--join=http://${host.address}:2380`];
}

const listOf = async (host: Host): Promise<string[][]> =>
  (await host.must("member", "list")).split("\n").flatMap((line) => (line === "" ? [] : [line.split(", ")]));

/** Waits until the voters are registered at the addresses of `hosts`, for peers and for clients. */
function untilMembers(hosts: readonly Host[]): Promise<void> {
  const expected = hosts.map(({ address }) => `${address}:2380,${address}:2379,false`).sort();
  const isListed = async (): Promise<boolean> => {
    const rows = (await listOf(hosts[0]!)).map((row) =>
      row
        .slice(3)
        .join()
        .replace(/\w+:\/\//g, ""),
    );
    return rows.sort().join() === expected.join();
  };
  return Promise.all(hosts.map(({ member }) => member.waitForOutput(ready))).then(() =>
    waitFor(`the members are ${expected}`, isListed, 90_000, 200),
  );
}

const application = `
  const { clientOptionsFromEnv, connect } = await import("${new URL("../../../../sdk/index.ts", import.meta.url)}");
  const { Mutex } = await import("${new URL("../../../../recipes/index.ts", import.meta.url)}");
  const options = clientOptionsFromEnv({ endpoints: "https://10.77.0.1:2379" }, { QUORATECTL_CONTEXT: "app.json" });
  const client = await connect(options);
  const lock = await new Mutex(client, "app/lock").acquire();
  const watch = client.watch("app/go");
  await watch.ready;
  console.log("holding");
  await watch.next();
  await lock.commit(client.txn());
  console.log("still holding:", !lock.signal.aborted);`;

describe("members at new addresses", { skip, concurrency: 2 }, () => {
  test("an application keeps its lock and its watch while all three members are replaced", async (t) => {
    const create = hostsOf(t);
    const [app, ...hosts] = await Promise.all([create(9), create(1), create(2), create(3)]);
    const joinFlags = await found(hosts[0], true);
    for (const host of hosts.slice(1)) host.start(joinFlags);
    await untilMembers(hosts);
    // A long run also outlasts three lifetimes of the certificate, in real time.
    const ttlSeconds = isLongRun ? 20 : 3600;
    await hosts[0].must("app", "create", "app", "--keys=app", `--ttl=${ttlSeconds}s`, `--output=${app.cwd}/app.json`);
    const running = app.node("--input-type=module", "-e", application);
    await running.waitForOutput("holding");
    if (isLongRun) await sleep(3 * ttlSeconds * 1000);
    // The application's member goes last, so that no failover makes it read the member list.
    for (const number of [4, 5, 6]) {
      const [old, host] = [hosts.pop()!, await create(number)];
      host.start(joinFlags.with(1, `https://${old.address}:2380`));
      hosts.unshift(host);
      await untilMembers([...hosts, old]);
      const [id] = (await listOf(host)).find((row) => row[3]!.includes(old.address))!;
      // The removal is rejected until enough of the others have been connected for five seconds.
      const isRemoved = async () => (await host.node(quorateProgram, "member", "remove", id!).closed)[0] === 0;
      await waitFor("the member is removed", isRemoved, 60_000, 200);
      await old.member.exited;
    }
    await hosts[0].must("put", "app/go", "1");
    // The process ends although its client is open.
    assert.equal((await running.closed)[0], 0, running.output);
    assert.match(running.stdout, /still holding: true/);
  });

  test("a copy at a new address replaces its partitioned original only after its command, and the original stops", async (t) => {
    const create = hostsOf(t);
    const [copy, ...hosts] = await Promise.all([create(30), create(1), create(2), create(3)]);
    const [a, b, original] = hosts;
    const joinFlags = await found(a, true);
    for (const host of [b, original]) host.start(joinFlags);
    await untilMembers(hosts);
    const idOf = async ({ address }: Host) => (await listOf(a)).find((row) => row[3]!.includes(`${address}:`))![0];
    const oldId = await idOf(original);
    await original.member.stop();
    cpSync(original.cwd, copy.cwd, { recursive: true, filter: (path) => !path.endsWith(".config") });
    await original.start().waitForOutput(ready);
    await a.must("put", "k", "after the copy");
    await copy.start(joinFlags).waitForOutput("this process is a copy");
    await untilMembers(hosts);

    await original.setLink("down");
    execSync(/on this machine: (rm -f [^";]+)"/.exec(copy.member.output)![1]!);
    await untilMembers([a, b, copy]);
    assert.notEqual(await idOf(copy), oldId);
    assert.doesNotMatch(copy.member.output, new RegExp(`"local-member-id":"${oldId}".*"leader":"[0-9a-f]+"`));
    await original.setLink("up");
    await original.member.waitForOutput("member was removed from the cluster");
    await original.member.exited;
    await b.member.stop();
    await waitFor("the copy is part of a quorum", async () => {
      const child = copy.node(quorateProgram, "get", "k", "--print-value-only");
      await child.closed;
      return child.stdout === "after the copy\n";
    });
  });

  for (const isManaged of isLongRun ? [true, false] : [true]) {
    test(`doctor repairs the addresses of members ${isManaged ? "from init" : "without TLS"}`, async (t) => {
      const create = hostsOf(t);
      const hosts = await Promise.all([create(1), create(2), create(3)]);
      const [a, b, c] = hosts;
      await found(a, isManaged).then(async (joinFlags) => {
        await a.move(11);
        await a.start().waitForOutput(ready);
        await a.follow((await a.diagnose("member.movedAlone"))[0]);
        for (const host of [b, c]) host.start(joinFlags.map((flag) => flag.replace("10.77.0.1:", "10.77.0.11:")));
      });
      await untilMembers(hosts);
      await a.must("put", "k", "kept");

      // Doctor reads the new URL from quorate_member_moved. With managed certificates, the member rejoins by itself.
      await c.move(13);
      c.start();
      if (!isManaged) await a.follow((await a.diagnose("member.moved"))[0]);
      await untilMembers(hosts);

      await Promise.all(hosts.map((host, index) => host.move(21 + index)));
      for (const host of hosts) host.start();
      const endpoints = `--endpoints=${hosts.map(({ address }) => `${address}:2379`)}`;
      const flags = isManaged ? [endpoints, "--pki-dir=default.quorate.pki"] : [endpoints];
      let flag = "";
      await waitFor("doctor names all members", async () => {
        flag = /--moved-members=\S+/.exec((await a.diagnose("quorum.moved", ...flags))[0].text)![0].replaceAll("'", "");
        return flag.split(",").length === 3;
      });
      await Promise.all(hosts.map(({ member }) => member.stop()));
      for (const host of hosts) host.start(undefined, flag);
      await untilMembers(hosts);
      assert.equal(await b.must("get", "k", "--print-value-only"), "kept\n");
      if (!isLongRun) return;

      // A copy of a running member gets neither its place nor a command that would give it that place.
      const clone = await create(30);
      await c.member.stop();
      cpSync(c.cwd, clone.cwd, { recursive: true, filter: (path) => !path.endsWith(".config") });
      await c.start().waitForOutput(ready);
      await clone
        .start(isManaged ? ["--pki-dir=default.quorate.pki"] : plaintextFlags)
        .waitForOutput("connected to peer");
      assert.doesNotMatch(JSON.stringify(await a.diagnose("peer.connected")), /member update/);
      await untilMembers(hosts);
    });
  }
});

/** A host may disable IPv6 in new namespaces, and a container may allow those but no mounts. */
async function hasIpv6AndMounts(): Promise<boolean> {
  const script = "ip address add fd00::1/64 dev lo; mount --bind /etc/hosts /etc/hosts";
  return (await run("unshare", ["--net", "--mount", "sh", "-ec", script])).status === 0;
}

describe("IPv6", { skip: skip || (!(await hasIpv6AndMounts()) && "requires IPv6 and mount namespaces") }, () => {
  /** Launches Node.js on a machine after `setup`, in a mount namespace of its own. */
  const launchAfter = (machine: Machine, cwd: string, setup: string, ...args: string[]): TestProcess =>
    machine.launch("unshare", ["--mount", "sh", "-ec", `${setup}; exec "$@"`, "-", process.execPath, ...args], {
      cwd,
      env: { ...cleanEnvironment(), ...longTimeouts, HOME: cwd, XDG_CONFIG_HOME: "", XDG_STATE_HOME: "" },
    });

  test("a member with an IPv4 address joins one whose name has both families", async (t) => {
    const network = new VirtualNetwork();
    t.after(() => network.close());
    const dir = tempDir(t);
    writeFileSync(join(dir, "hosts"), "fd00::1 m1\n10.77.0.1 m1\n");
    const start = async (number: number, ...args: string[]): Promise<TestProcess> => {
      const setup = `ip address add fd00::${number}/64 dev eth0 nodad; mount --bind hosts /etc/hosts`;
      const machine = await network.createMachine(number);
      return launchAfter(machine, dir, setup, asTerminal, quorateProgram, ...args, `--data-dir=${number}`);
    };
    const first = await start(1, "init", "--advertise-host=m1");
    await first.waitForOutput("recovery key");
    const second = await start(2, ...joinFlagsOf(first.stdout));
    await second.waitForOutput(ready);
  });

  test("a host without IPv4 advertises its IPv6 address rather than a container bridge, and reaches localhost", async (t) => {
    const network = new VirtualNetwork();
    t.after(() => network.close());
    const setup = `ip address flush eth0; ip address add fd00::1/64 dev eth0 nodad; ip route add default via fd00::2
      ip link add docker0 type veth peer name container; ip link set container up; ip link set docker0 up
      ip address add 172.17.0.1/16 dev docker0; mount --bind hosts /etc/hosts`;
    const urlOf = (path: string): URL => new URL(`../../../../${path}.ts`, import.meta.url);
    const script = `
      const { resolveConfig } = await import("${urlOf("tools/cli/serve/resolve-config")}");
      const { detectAddress } = await import("${urlOf("recipes/service/detect-address")}");
      const { config } = await resolveConfig(["--pki-dir=pki"], {});
      const detect = async (address) => (await detectAddress({ address, port: 80 }, undefined, [])).address;
      console.log(config.member.initialAdvertisePeerUrls.join(), await detect("::"), await detect(""));

      // Without any IPv4 address besides loopback, Node.js resolves localhost only to ::1.
      (await import("node:child_process")).execSync("ip link delete docker0");
      const { connect } = await import("${urlOf("sdk/index")}");
      const { findListening } = await import("${urlOf("server/lifecycle/bootstrap/restore-fence")}");
      const { createServer } = await import("node:net");
      createServer(() => { console.log("reached"); process.exit(); }).listen(2379, "127.0.0.1");
      const oldMember = createServer((socket) => { console.log("probed"); socket.destroy(); });
      await new Promise((resolve) => oldMember.listen(2380, "127.0.0.1", resolve));
      const { systemClock } = await import("${urlOf("lib/time/system-clock")}");
      await findListening(["http://localhost:2380"], systemClock);
      await connect("http://localhost:2379");`;
    const dir = tempDir(t);
    writeFileSync(join(dir, "hosts"), "127.0.0.1 localhost\n::1 localhost\n");
    const child = launchAfter(await network.createMachine(1), dir, setup, "--input-type=module", "-e", script);
    await child.closed;
    assert.equal(child.output, "https://[fd00::1]:2380 fd00::1 fd00::1\nprobed\nreached\n");
  });
});

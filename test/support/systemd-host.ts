// Hosts for tests: containers that boot this machine's /usr with their own systemd, users, /etc and /var, all in memory.
// Requires root and systemd-nspawn.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync } from "node:fs";
import { join } from "node:path";
import type { Machine } from "./network-namespaces.ts";
import "./built.ts";
import { quorateExecutable, repositoryRoot } from "./paths.ts";
import { type RunResult, run, type TestProcess } from "./process.ts";
import { waitFor } from "./wait.ts";

/** The hierarchies that systemd manages: one with cgroup v2, and up to two with v1. */
const hierarchies = existsSync("/sys/fs/cgroup/cgroup.procs")
  ? ["/sys/fs/cgroup"]
  : ["/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified"].filter((path) => existsSync(path));

/** The variables of a root shell, in which `quorate` is the program of this checkout. */
const shellEnvironment = ["PATH=/opt/bin:/usr/bin:/usr/sbin", "HOME=/root"];

/** With the single executable, only the tests' own scripts can use Node.js, as /opt/node. */
const mounts = [
  `--bind-ro=${process.execPath}:/opt/node`,
  ...(quorateExecutable === undefined
    ? [`--bind-ro=${process.execPath}:/opt/bin/node`, `--bind-ro=${repositoryRoot}:/opt/quorate`]
    : [
        `--bind-ro=${quorateExecutable}:/opt/bin/quorate`,
        ...["/usr/bin/node"].filter(existsSync).map((path) => `--bind-ro=/dev/null:${path}`),
      ]),
];

export class SystemdHost implements AsyncDisposable {
  readonly address: string;
  readonly #cgroups: readonly string[];
  readonly #container: TestProcess;

  private constructor(machine: Machine) {
    this.address = machine.address;
    const name = `quorate-test-${process.pid}-${machine.address.replaceAll(".", "-")}`;
    // Containers that share a cgroup would take each other's processes for their own.
    this.#cgroups = hierarchies.map((hierarchy) => join(hierarchy, name));
    for (const cgroup of this.#cgroups) mkdirSync(cgroup);
    const enter = this.#cgroups.map((cgroup) => `echo $$ >${cgroup}/cgroup.procs;`).join("");
    this.#container = machine.launch(
      "sh",
      [
        ...["-ec", `${enter} exec systemd-nspawn "$@"`, "sh", "--boot", "--directory=/", "--volatile=yes"],
        ...[`--machine=${name}`, "--register=no", "--keep-unit", "--console=pipe", "--link-journal=no"],
        ...mounts,
        ...["systemd.firstboot=off", "systemd.unit=basic.target"],
      ],
      // systemd-nspawn halts the container on SIGTERM, whereas SIGKILL would orphan it.
      { cleanupSignal: "SIGTERM" },
    );
  }

  static async boot(machine: Machine): Promise<SystemdHost> {
    const host = new SystemdHost(machine);
    try {
      await waitFor(
        "the host has booted",
        async () => {
          assert(host.#container.isRunning, host.#container.output);
          return host.#initPid() !== "" && (await host.run("systemctl is-active basic.target")).status === 0;
        },
        60_000,
        100,
      );
      if (quorateExecutable === undefined) await host.must("ln -s /opt/quorate/dist/bin/quorate.js /opt/bin/quorate");
      return host;
    } catch (error) {
      await host[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Empty until systemd runs. */
  #initPid(): string {
    const { pid } = this.#container;
    const children = readFileSync(`/proc/${pid}/task/${pid}/children`, "utf8").split(" ").filter(Boolean);
    const isInit = (child: string): boolean => {
      try {
        return readFileSync(`/proc/${child}/comm`, "utf8") === "systemd\n";
      } catch {
        // A short-lived process that sets up the container.
        return false;
      }
    };
    return children.find(isInit) ?? "";
  }

  /** Runs a shell command as root. */
  run(script: string): Promise<RunResult> {
    const namespaces = ["--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd"];
    return run("nsenter", [
      "-t",
      this.#initPid(),
      ...namespaces,
      "/usr/bin/env",
      "-i",
      ...shellEnvironment,
      "sh",
      "-ec",
      script,
    ]);
  }

  /** Returns the stdout of a shell command that must succeed. */
  async must(script: string): Promise<string> {
    const { status, stdout, stderr } = await this.run(script);
    assert.equal(status, 0, `${script}\n${stdout}${stderr}`);
    return stdout;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const init = this.#container.isRunning ? this.#initPid() : "";
    if (init === "") this.#container.signal("SIGKILL");
    else process.kill(Number(init), "SIGKILL");
    await this.#container.exited;
    for (const cgroup of this.#cgroups) removeCgroup(cgroup);
  }
}

function removeCgroup(path: string): void {
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) removeCgroup(join(path, entry.name));
  rmdirSync(path);
}

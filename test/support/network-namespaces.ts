// Machines for tests: network namespaces on one bridge. A namespace lasts as long as its process, so nothing is left
// behind. Requires root, util-linux and iproute2.
import { type LaunchOptions, launch, mustRun, run, type TestProcess } from "./process.ts";

/** Whether this process can create network namespaces. */
export const hasNamespaces = (): Promise<boolean> =>
  run("unshare", ["--net", "ip", "link", "set", "lo", "up"]).then(
    ({ status }) => status === 0,
    () => false,
  );

export interface Machine {
  readonly address: string;
  launch(program: string, args: readonly string[], options?: LaunchOptions): TestProcess;
}

export class VirtualNetwork {
  /** Everything that was launched, including the holders of the namespaces. */
  readonly processes: TestProcess[] = [];
  #bridge: Promise<number> | undefined;

  /** Creates the machine with the address `10.77.0.<number>`. */
  async createMachine(number: number): Promise<Machine> {
    this.#bridge ??= this.#createNamespace("ip link add br0 type bridge; ip link set br0 up");
    const [bridge, pid] = await Promise.all([this.#bridge, this.#createNamespace("ip link set lo up")]);
    const address = `10.77.0.${number}`;
    const shell = (at: number, script: string) => mustRun("nsenter", ["-n", "-t", `${at}`, "sh", "-ec", script]);
    const link = `v${number}`;
    await shell(bridge, `ip link add ${link} type veth peer name eth0 netns ${pid}; ip link set ${link} master br0 up`);
    await shell(pid, `ip address add ${address}/24 dev eth0; ip link set eth0 up`);
    return {
      address,
      launch: (program, args, options) => this.#launch("nsenter", ["-n", "-t", `${pid}`, program, ...args], options),
    };
  }

  async #createNamespace(setup: string): Promise<number> {
    const holder = this.#launch("unshare", ["--net", "sh", "-ec", `${setup}; echo ready; exec cat`], { stdin: "pipe" });
    await holder.waitForOutput("ready");
    return holder.pid;
  }

  #launch(...args: Parameters<typeof launch>): TestProcess {
    const child = launch(...args);
    this.processes.push(child);
    return child;
  }

  /** Kills all processes. */
  async close(): Promise<void> {
    await Promise.all(this.processes.map((child) => child.kill()));
  }
}

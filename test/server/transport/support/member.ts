// Starts member processes and CLI clients for transport tests.

import { freePorts } from "../../../support/free-ports.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { programPath } from "../../../support/requirements.ts";
import { ServerUnderTest } from "../../../support/server-under-test.ts";
import { type ProcessResult, runProgram, runQuorate } from "../../../tools/cli/run-program.ts";

/** Short election timeouts speed up startup. */
const fastArgs = ["--heartbeat-interval", "20", "--election-timeout", "200"] as const;

export interface MemberOptions {
  readonly args?: readonly string[];
  readonly env?: { readonly [name: string]: string };
  readonly name?: string;
  /** Comma-separated client listen URLs. Default: a free port. */
  readonly clientUrls?: string;
  /** The scheme of the default client URL. Default: `http`. */
  readonly clientScheme?: "http" | "https";
  readonly peerUrl?: string;
  readonly initialCluster?: string;
  readonly dataDir?: string;
}

/** Configures a member without starting it. */
export async function planMember(options: MemberOptions = {}): Promise<ServerUnderTest> {
  return memberAt(await freePorts(2), options);
}

function memberAt([clientPort, peerPort]: readonly number[], options: MemberOptions): ServerUnderTest {
  const { name = "m1", args = [], env, dataDir } = options;
  const peerUrl = options.peerUrl ?? `http://127.0.0.1:${peerPort}`;
  return new ServerUnderTest(
    "quorate",
    process.execPath,
    [quorateProgram],
    {
      args: [...fastArgs, ...args],
      ...(env === undefined ? {} : { env }),
      ...(dataDir === undefined ? {} : { dataDir }),
    },
    {
      name,
      clientUrl: options.clientUrls ?? `${options.clientScheme ?? "http"}://127.0.0.1:${clientPort}`,
      peerUrl,
      initialCluster: options.initialCluster ?? `${name}=${peerUrl}`,
    },
  );
}

export async function startMember(options: MemberOptions = {}): Promise<ServerUnderTest> {
  const member = await planMember(options);
  try {
    await member.start();
    return member;
  } catch (error) {
    await member.dispose();
    throw error;
  }
}

export interface ClusterOptions {
  readonly size: number;
  /** Default: `http`. */
  readonly clientScheme?: "http" | "https";
  /** Default: `http`. */
  readonly peerScheme?: "http" | "https";
  readonly args?: (index: number) => readonly string[];
  /** Number of members to start. The rest are only configured. Default: all. */
  readonly started?: number;
}

/** Registers cleanup callbacks. A test context satisfies this interface. */
export interface TestOwner {
  after(end: () => Promise<unknown>): void;
}

/** Starts a cluster of members m1, m2, ... that stop with their owner. */
export async function startCluster(owner: TestOwner, options: ClusterOptions): Promise<readonly ServerUnderTest[]> {
  const { size, started = size } = options;
  for (let attempt = 1; ; attempt++) {
    const members = await planCluster(options);
    owner.after(() => Promise.all(members.map((member) => member.dispose())));
    const results = await Promise.allSettled(members.slice(0, started).map((member) => member.start()));
    const failed = results.find((result) => result.status === "rejected");
    if (failed === undefined) return members;
    // Another process may have taken a port between the search and the start.
    await Promise.all(members.map((member) => member.stop()));
    if (attempt === 3 || !members.some((member) => member.log.includes("EADDRINUSE"))) throw failed.reason;
  }
}

async function planCluster(options: ClusterOptions): Promise<readonly ServerUnderTest[]> {
  const { size, clientScheme = "http", peerScheme = "http", args } = options;
  // Allocate all ports in one call, because separate calls may return the same port.
  const ports = await freePorts(size * 2);
  const names = Array.from({ length: size }, (_, index) => `m${index + 1}`);
  const peerUrls = names.map((_, index) => `${peerScheme}://127.0.0.1:${ports[size + index]}`);
  const initialCluster = names.map((name, index) => `${name}=${peerUrls[index]}`).join(",");
  return names.map((name, index) =>
    memberAt([ports[index]!], {
      name,
      clientScheme,
      peerUrl: peerUrls[index]!,
      initialCluster,
      args: args?.(index) ?? [],
    }),
  );
}

/** Returns the member's log lines with this message. */
export function logLines(member: ServerUnderTest, message: string): readonly { readonly [field: string]: unknown }[] {
  return member.log
    .split("\n")
    .filter((line) => line.startsWith("{"))
    .map((line) => JSON.parse(line) as { readonly [field: string]: unknown })
    .filter(({ msg }) => msg === message);
}

/** Runs a CLI client and returns its result. */
export type Command = (...args: readonly string[]) => Promise<ProcessResult>;

export const quorate: Command = (...args) => runQuorate(args);

export const commandOf =
  (program: string): Command =>
  (...args) =>
    runProgram(program, args, { env: { ETCDCTL_API: "3" } });

export const etcdctl: Command = (...args) => commandOf(programPath("etcdctl"))(...args);

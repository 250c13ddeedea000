// Members with a fixed address and data directory, which a test starts several times with different builds or settings.
import { join } from "node:path";
import { freePorts } from "./free-ports.ts";
import { quorateProgram } from "./paths.ts";
import { ServerUnderTest, type StartOptions } from "./server-under-test.ts";

export interface MemberSpec {
  readonly name: string;
  readonly dataDir: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
  readonly initialCluster: string;
}

/** Members m1, m2, ... of one cluster, with free loopback ports and data directories below `dir`. */
export async function planMembers(dir: string, count: number): Promise<[MemberSpec, ...MemberSpec[]]> {
  const urls = (await freePorts(2 * count)).map((port) => `http://127.0.0.1:${port}`);
  const members = Array.from({ length: count }, (_, i) => ({
    name: `m${i + 1}`,
    dataDir: join(dir, `m${i + 1}`),
    clientUrl: urls[2 * i]!,
    peerUrl: urls[2 * i + 1]!,
  }));
  const initialCluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  return members.map((member) => ({ ...member, initialCluster })) as [MemberSpec, ...MemberSpec[]];
}

/** A process for `spec` that has not been started. `program` is a build's main.js; by default this build's. */
export function createMember(
  spec: MemberSpec,
  options: StartOptions & { readonly program?: string } = {},
): ServerUnderTest {
  const { program = quorateProgram } = options;
  return new ServerUnderTest("quorate", process.execPath, [program], { ...options, dataDir: spec.dataDir }, spec);
}

// A local cluster of member processes, with a fault-injecting peer network and a proxy in front of each client port.
// Supports runtime reconfiguration.
import { mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { memberIdOf } from "../../../../server/core/state/cluster/member-id.ts";
import { WireClient } from "../../../compat/conformance/wire-client.ts";
import { freePorts } from "../../../support/free-ports.ts";
import { memberFlags } from "../../../support/members.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { sleep } from "../../../support/wait.ts";
import { DataVolume } from "./data-volume.ts";
import { MemberProcess, type UnexpectedEnd } from "./member-process.ts";
import { type LinkShape, PeerNetwork } from "./peer-network.ts";

export interface ClusterOptions {
  readonly size: number;
  /** Additional flags for every member. */
  readonly args?: readonly string[];
  /** Puts the named member's data on a small tmpfs, if mounting is permitted. */
  readonly smallDisk?: { readonly name: string; readonly sizeBytes: number };
  /** Returns the Node.js arguments that run a member. Default: the production CLI. */
  readonly program?: (name: string) => readonly string[] | undefined;
  /** Whether peer traffic goes through the fault-injecting network. Default: true. */
  readonly hasNetwork?: boolean;
  /** The peer links from the first start on. Default: as fast as loopback. */
  readonly links?: LinkShape;
  /** The path of an etcd binary that runs the members instead of Quorate. */
  readonly etcd?: string | undefined;
  /** Serves clients over TLS. `wire`, and the methods that use it, then do not work. */
  readonly clientTls?: { readonly certFile: string; readonly keyFile: string } | undefined;
  /** Member mN advertises this port on 127.0.0.N, as members on separate hosts share a port. Default: a port each. */
  readonly sharedClientPort?: number;
}

export interface ClusterMember {
  readonly name: string;
  readonly id: bigint;
  readonly process: MemberProcess;
  readonly volume: DataVolume;
  /** The proxy behind the member's advertised client URL. */
  readonly proxy: TcpProxy;
  readonly advertisedUrl: string;
  /** The client URL that bypasses the proxy. */
  readonly endpoint: string;
  readonly peerUrl: string;
  /** A client that is recreated when the process restarts. */
  readonly wire: WireClient;
  closeWire(): void;
  /** Whether the member runs with the failpoints of failpoint-member.ts. */
  readonly hasFailpoints: boolean;
}

export interface Status {
  readonly leader: bigint;
  readonly term: number;
  readonly appliedIndex: number;
  readonly commitIndex: number;
  readonly revision: number;
  readonly isLearner: boolean;
}

const token = "etcd-cluster";
/** A start over slow links takes about twenty round trips and an election. */
const startTimeoutMs = 90_000;
/** The entry point of a member with failpoints. */
export const failpointMember = join(import.meta.dirname, "failpoint-member.ts");

export class Cluster implements AsyncDisposable {
  readonly folder = mkdtempSync(join(tmpdir(), "quorate-integration-"));
  readonly network = new PeerNetwork();
  readonly unexpectedEnds: UnexpectedEnd[] = [];
  readonly #options: ClusterOptions;
  readonly #members = new Map<string, ClusterMember>();
  readonly #gone: ClusterMember[] = [];
  #named = 0;

  readonly #onExit = (): void => {
    for (const { volume } of this.#members.values()) volume.dispose();
    rmSync(this.folder, { recursive: true, force: true });
  };

  private constructor(options: ClusterOptions) {
    this.#options = options;
    process.on("exit", this.#onExit);
  }

  /** Starts a new cluster of m1, m2, ... and resolves once all of them serve. */
  static async start(options: ClusterOptions): Promise<Cluster> {
    const cluster = new Cluster(options);
    try {
      await cluster.#bootstrap();
      return cluster;
    } catch (error) {
      await cluster.close();
      throw error;
    }
  }

  get members(): readonly ClusterMember[] {
    return [...this.#members.values()];
  }

  member(name: string): ClusterMember {
    const member = this.#members.get(name);
    if (member === undefined) throw new Error(`there is no member ${name}`);
    return member;
  }

  get endpoints(): readonly string[] {
    return this.members.map(({ advertisedUrl }) => advertisedUrl);
  }

  async #bootstrap(): Promise<void> {
    const plans = await this.#plan(this.#options.size);
    const initial = plans.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");
    for (const plan of plans) await this.#create(plan, memberIdOf([plan.peerUrl], token), initial, "new");
    if (this.#options.links !== undefined) this.network.shape(this.#options.links);
    for (const { process } of this.members) process.start();
    await this.#allReady(this.members);
  }

  async #allReady(members: readonly ClusterMember[]): Promise<void> {
    const ready = await Promise.all(members.map(({ process }) => process.untilReady(startTimeoutMs)));
    const late = members.find((_, at) => ready[at] === false);
    if (late !== undefined) throw new Error(`${late.name} does not serve\n${late.process.logTail}`);
  }

  async #plan(count: number): Promise<readonly MemberPlan[]> {
    const ports = await freePorts(count * 2);
    const plans: MemberPlan[] = [];
    for (let at = 0; at < count; at++) {
      const name = `m${++this.#named}`;
      const [clientPort, listenPort] = [ports[at * 2] as number, ports[at * 2 + 1] as number];
      const hasNetwork = this.#options.hasNetwork ?? true;
      const direct = `http://127.0.0.1:${listenPort}`;
      const peerUrl = hasNetwork ? await this.network.addMember(name, listenPort) : direct;
      plans.push({ name, clientPort, listenPort, peerUrl });
    }
    return plans;
  }

  async #create(
    plan: MemberPlan,
    id: bigint,
    initialCluster: string,
    state: "new" | "existing",
  ): Promise<ClusterMember> {
    const { name, clientPort, listenPort, peerUrl } = plan;
    const { smallDisk, program, etcd, clientTls, sharedClientPort } = this.#options;
    const root = join(this.folder, name);
    const small = smallDisk?.name === name ? DataVolume.mountSmall(root, smallDisk.sizeBytes) : undefined;
    const volume = small ?? DataVolume.folder(root);
    const scheme = clientTls === undefined ? "http" : "https";
    const endpoint = `${scheme}://127.0.0.1:${clientPort}`;
    const host = sharedClientPort === undefined ? "127.0.0.1" : `127.0.0.${name.slice(1)}`;
    const proxy = await TcpProxy.start(endpoint, { host, port: sharedClientPort });
    const advertisedUrl = `${scheme}://${host}:${proxy.port}`;
    this.network.nameId(id, name);
    const own = program?.(name);
    const child = new MemberProcess({
      name,
      etcd,
      logFile: join(this.folder, `${name}.log`),
      onUnexpectedEnd: (end) => this.unexpectedEnds.push(end),
      ...(own === undefined ? {} : { program: own }),
      args: [
        ...memberFlags({
          name,
          dataDir: volume.folder,
          clientUrl: advertisedUrl,
          listenClientUrl: endpoint,
          peerUrl,
          listenPeerUrl: `http://127.0.0.1:${listenPort}`,
          initialCluster,
        }),
        ...(clientTls === undefined ? [] : ["--cert-file", clientTls.certFile, "--key-file", clientTls.keyFile]),
        ...["--initial-cluster-state", state, "--initial-cluster-token", token],
        ...(this.#options.args ?? []),
      ],
    });
    const wires = new WirePerLife(`127.0.0.1:${clientPort}`, child);
    const member = {
      ...{ name, id, process: child, volume, proxy, advertisedUrl, endpoint, peerUrl },
      get wire() {
        return wires.current;
      },
      closeWire: () => wires.close(),
      hasFailpoints: own?.includes(failpointMember) ?? false,
    };
    this.#members.set(name, member);
    return member;
  }

  /** Adds a member and starts it with an empty data directory. Returns undefined if MemberAdd fails. */
  async add(through: ClusterMember, isLearner: boolean): Promise<ClusterMember | undefined> {
    const [plan] = await this.#plan(1);
    const { name, peerUrl } = plan!;
    const request = { peerURLs: [peerUrl], isLearner };
    const added = await through.wire.call("Cluster/MemberAdd", request, { deadlineMs: 8000 });
    if (!("response" in added)) {
      // The request may have been applied despite the error.
      await this.forget([peerUrl]);
      return undefined;
    }
    const { member } = added.response as { readonly member: { readonly ID: bigint } };
    const initial = [...this.members.map((other) => `${other.name}=${other.peerUrl}`), `${name}=${peerUrl}`].join(",");
    const created = await this.#create(plan!, member.ID, initial, "existing");
    created.process.start();
    return created;
  }

  /** Removes any member with these peer URLs, to clean up after a MemberAdd with unknown outcome. */
  async forget(peerUrls: readonly string[], timeoutMs = 30_000): Promise<boolean> {
    const endMs = performance.now() + timeoutMs;
    while (performance.now() < endMs) {
      const listed = await this.listMembers();
      const found = listed?.find((member) => member.peerURLs.join() === peerUrls.join());
      if (listed !== undefined && found === undefined) return true;
      if (found !== undefined) await this.callAny("Cluster/MemberRemove", { ID: found.ID });
      await sleep(200);
    }
    return false;
  }

  /** Removes a member and stops it. Returns true once it is no longer listed. */
  async remove(name: string, timeoutMs = 30_000): Promise<boolean> {
    const member = this.member(name);
    member.process.expectEnd();
    if (!(await this.forget([member.peerUrl], timeoutMs))) return false;
    await this.dispose(name);
    return true;
  }

  /** Stops a member that has been removed. */
  async dispose(name: string): Promise<void> {
    const member = this.member(name);
    await member.process.stop();
    // Clients may still refer to it. Their requests fail as for any stopped member.
    this.#gone.push(member);
    await member.proxy.close();
    member.volume.dispose();
    this.#members.delete(name);
  }

  /** Returns the member list, or undefined if no member responds. */
  async listMembers(): Promise<readonly ListedMember[] | undefined> {
    const answer = await this.callAny("Cluster/MemberList", { linearizable: true });
    return (answer as { readonly members: readonly ListedMember[] } | undefined)?.members;
  }

  /** Tries each member until a call succeeds. */
  async callAny(method: string, request: object, deadlineMs = 3000): Promise<object | undefined> {
    for (const member of this.members) {
      if (member.process.state !== "running") continue;
      const answer = await member.wire.call(method, request, { deadlineMs });
      if ("response" in answer) return answer.response;
    }
    return undefined;
  }

  async statusOf(member: ClusterMember, deadlineMs = 1000): Promise<Status | undefined> {
    if (member.process.state !== "running") return undefined;
    const answer = await member.wire.call("Maintenance/Status", {}, { deadlineMs });
    if (!("response" in answer)) return undefined;
    const status = answer.response as WireStatus;
    return {
      leader: status.leader,
      term: Number(status.raftTerm),
      appliedIndex: Number(status.raftAppliedIndex),
      commitIndex: Number(status.raftIndex),
      revision: Number(status.header.revision),
      isLearner: status.isLearner,
    };
  }

  /** Returns the member that considers itself leader in the highest term, if any. */
  async leader(): Promise<ClusterMember | undefined> {
    const found = await Promise.all(
      this.members.map(async (member) => ({ member, status: await this.statusOf(member) })),
    );
    return found
      .filter(({ member, status }) => status !== undefined && status.leader === member.id)
      .sort((a, b) => (b.status?.term ?? 0) - (a.status?.term ?? 0))[0]?.member;
  }

  async untilLeader(timeoutMs = 15_000): Promise<ClusterMember> {
    const endMs = performance.now() + timeoutMs;
    while (performance.now() < endMs) {
      const leader = await this.leader();
      if (leader !== undefined) return leader;
      await sleep(50);
    }
    throw new Error(`no leader within ${timeoutMs} ms`);
  }

  /** Removes all process, network and disk faults. Resolves when all members are ready. */
  async heal(): Promise<void> {
    this.network.heal();
    for (const { process, proxy, volume } of this.members) {
      proxy.heal();
      volume.free();
      process.thaw();
      process.start();
    }
    await this.#allReady(this.members);
  }

  /** Returns the logs of all members, including removed ones. */
  logs(): readonly string[] {
    return readdirSync(this.folder)
      .filter((name) => name.endsWith(".log"))
      .map((name) => readFileSync(join(this.folder, name), "utf8"));
  }

  async close(): Promise<void> {
    for (const { closeWire } of this.#gone) closeWire();
    for (const { process, closeWire, proxy, volume } of this.members) {
      closeWire();
      await process.kill();
      await proxy.close();
      volume.dispose();
    }
    await this.network.close();
    process.removeListener("exit", this.#onExit);
    rmSync(this.folder, { recursive: true, force: true });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

/** Creates a new client after each restart of a member, to avoid the reconnect backoff. */
class WirePerLife {
  readonly #address: string;
  readonly #process: MemberProcess;
  #life = -1;
  #client: WireClient | undefined;

  constructor(address: string, process: MemberProcess) {
    this.#address = address;
    this.#process = process;
  }

  get current(): WireClient {
    if (this.#client === undefined || this.#life !== this.#process.lives) {
      this.#client?.close();
      this.#client = new WireClient(this.#address);
      this.#life = this.#process.lives;
    }
    return this.#client;
  }

  close(): void {
    this.#client?.close();
  }
}

interface MemberPlan {
  readonly name: string;
  readonly clientPort: number;
  readonly listenPort: number;
  readonly peerUrl: string;
}

export interface ListedMember {
  readonly ID: bigint;
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly clientURLs: readonly string[];
  readonly isLearner: boolean;
}

interface WireStatus {
  readonly header: { readonly revision: bigint };
  readonly leader: bigint;
  readonly raftTerm: bigint;
  readonly raftIndex: bigint;
  readonly raftAppliedIndex: bigint;
  readonly isLearner: boolean;
}

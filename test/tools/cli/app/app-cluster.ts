// Clusters with auth for the tests of `quorate app`: one with managed certificates, and each server with passwords.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { type Client, clientOptionsFromEnv, connect } from "../../../../sdk/index.ts";
import { connectAsRoot } from "../../../../tools/cli/credentials/join-tokens.ts";
import { ManagedCluster } from "../../../server/pki/managed-cluster.ts";
import { type Target, targets } from "../../../support/server-under-test.ts";
import { longTimeouts, type ProcessResult, runInProcess } from "../run-program.ts";

export interface AppCluster extends AsyncDisposable {
  /** An empty directory. */
  readonly dir: string;
  readonly root: Client;
  readonly hasPasswords: boolean;
  /** Runs a command as root. Its words are separated by spaces. */
  run(line: string, input?: string): Promise<ProcessResult>;
  /** Like {@link run}, but asserts success and returns the output. */
  must(line: string, input?: string): Promise<string>;
}

function clusterOf(server: AsyncDisposable, root: Client, flags: readonly string[], hasPasswords: boolean): AppCluster {
  const dir = mkdtempSync(join(tmpdir(), "quorate-apps-"));
  const run = (line: string, input = ""): Promise<ProcessResult> =>
    runInProcess([...flags, ...line.split(" ")], { input });
  return {
    dir,
    root,
    hasPasswords,
    run,
    async must(line, input) {
      const { status, stdout, stderr } = await run(line, input);
      assert.equal(status, 0, `${line}: ${stderr}`);
      return stdout.toString();
    },
    async [Symbol.asyncDispose]() {
      await root.close();
      await server[Symbol.asyncDispose]();
      rmSync(dir, { recursive: true, force: true });
    },
  };
}

async function startWithCertificates(): Promise<AppCluster> {
  const cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  return clusterOf(cluster, await connectAsRoot(founder.pki.path), [`--pki-dir=${founder.pki.path}`], false);
}

async function startWithPasswords(target: Target): Promise<AppCluster> {
  const server = await target.start({ args: ["--bcrypt-cost=4"] });
  await using anonymous = await connect(server.endpoint);
  await anonymous.auth.users.add("root", "pw");
  await anonymous.auth.users.grantRole("root", "root");
  await anonymous.auth.enable();
  const root = await connect({ endpoints: server.endpoint, credentials: { username: "root", password: "pw" } });
  return clusterOf(server, root, [`--endpoints=${server.endpoint}`, "--user=root:pw"], true);
}

/**
 * Returns each kind of cluster, with a function that starts it at the first call. The tests of a file share it. Call this
 * where tests are defined; see {@link targets}.
 */
export function appClusters(): readonly (readonly [title: string, get: () => Promise<AppCluster>])[] {
  const shared = (start: () => Promise<AppCluster>): (() => Promise<AppCluster>) => {
    let started: Promise<AppCluster> | undefined;
    after(async () => (await started)?.[Symbol.asyncDispose]());
    return () => (started ??= start());
  };
  return [
    ["certificates", shared(startWithCertificates)],
    ...targets().map((target) => [`passwords on ${target.name}`, shared(() => startWithPasswords(target))] as const),
  ];
}

/** Connects as an application does. */
export const connectWith = (path: string): Promise<Client> =>
  connect(clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: path, ...longTimeouts }));

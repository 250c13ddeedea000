// Runs the pods of the Kubernetes manifest as processes, with its arguments and probes. Only the addresses, the volume's
// path and the timeouts are replaced.
import assert from "node:assert/strict";
import { readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { parseAllDocuments } from "yaml";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram, repositoryRoot } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { WriteLoad } from "../../support/write-load.ts";
import { runInProcess } from "./run-program.ts";

const manifest = readFileSync(join(repositoryRoot, "server", "deploy", "kubernetes", "quorate.yaml"), "utf8");
const { spec } = parseAllDocuments(manifest)
  .map((document) => document.toJS())
  .find(({ kind }) => kind === "StatefulSet");
const [container] = spec.template.spec.containers;

test("the StatefulSet survives a lost volume and scales from 3 to 5 to 3", async (t) => {
  const pods = new Map<number, TestProcess>();
  t.after(() => Promise.all([...pods.values()].map((pod) => pod.kill())));
  const dir = tempDir(t);
  const ports = await freePorts(15);
  const address = (pod: number, port: number): string => `127.0.0.1:${ports[pod * 3 + port - 2379]}`;
  const volume = (pod: number): string => join(dir, `data-quorate-${pod}`);
  const start = (pod: number): TestProcess => {
    const args = container.args.map((arg: string) =>
      arg
        .replaceAll("$(POD_NAME)", `quorate-${pod}`)
        .replace(/quorate-(\d)\.quorate-members:(\d+)/g, (_, other, port) => address(Number(other), Number(port)))
        .replace(/0\.0\.0\.0:(\d+)/, (_, port) => address(pod, Number(port)))
        .replace(container.volumeMounts[0].mountPath, volume(pod))
        .replace(/^(--auto-remove-members-after)=.*/, "$1=2s"),
    );
    const process = launchNode([quorateProgram, ...args, "--heartbeat-interval=40", "--election-timeout=400"]);
    pods.set(pod, process);
    return process;
  };
  const loseVolume = async (pod: number, signal: NodeJS.Signals): Promise<void> => {
    await pods.get(pod)?.kill(signal);
    rmSync(volume(pod), { recursive: true });
  };
  const endpoints = [0, 1, 2].map((pod) => `http://${address(pod, 2379)}`);
  const cli = (...args: string[]) => runInProcess([`--endpoints=${endpoints}`, ...args]);
  const { path } = container.readinessProbe.httpGet;
  const isReady = async (pod: number): Promise<boolean> => {
    const response = await fetch(`http://${address(pod, 2381)}${path}`).catch(() => undefined);
    await response?.text();
    return response?.ok === true;
  };
  /** Waits until exactly the first `count` pods are members and ready, and returns their IDs. */
  const untilReplicas = async (count: number): Promise<string[]> => {
    const names = Array.from({ length: count }, (_, pod) => `quorate-${pod}`);
    let rows: string[][] = [];
    const isSettled = async (): Promise<boolean> => {
      for (const pod of names.keys()) {
        assert(pods.get(pod)?.isRunning, pods.get(pod)?.output);
        if (!(await isReady(pod))) return false;
      }
      const lines = (await cli("member", "list")).stdout.toString().trim().split("\n");
      rows = lines.map((line) => line.split(", ")).sort((a, b) => (a[2]! < b[2]! ? -1 : 1));
      return rows.map((row) => `${row[2]} ${row[5]}`).join() === names.map((name) => `${name} false`).join();
    };
    await waitFor(`${count} pods are voting members`, isSettled, 90_000, 200);
    return rows.map(([id]) => id!);
  };

  for (let pod = 0; pod < spec.replicas; pod++) start(pod);
  const initialIds = await untilReplicas(3);
  const load = new WriteLoad(endpoints);
  t.after(() => load.close());
  await load.progress();

  // The first pod returns with an empty volume before the others, and must not bootstrap.
  await loseVolume(0, "SIGKILL");
  await Promise.all([1, 2].map((pod) => pods.get(pod)?.kill()));
  await start(0).waitForOutput("bootstrapping a new one requires quorate-1, quorate-2");
  for (const pod of [1, 2]) start(pod);
  const ids = await untilReplicas(3);
  assert.notEqual(ids[0], initialIds[0]);
  assert.deepEqual(ids.slice(1), initialIds.slice(1));
  await load.progress();

  for (const pod of [3, 4]) start(pod);
  await untilReplicas(5);
  assert.deepEqual(JSON.parse((await cli("member", "resize")).stdout.toString()), { size: 5, voters: 5 });

  // Both pods are dead for equally long, so the one that stays shows that the configured size holds.
  assert.equal(spec.persistentVolumeClaimRetentionPolicy.whenScaled, "Delete");
  await Promise.all([3, 4].map((pod) => loseVolume(pod, "SIGTERM")));
  await load.progress();
  for (const size of [4, 3]) {
    await waitFor("the size is set", async () => (await cli("member", "resize", String(size))).status === 0);
    const voters = async (): Promise<number> => JSON.parse(`${(await cli("member", "resize")).stdout}` || "{}").voters;
    await waitFor(`${size} voters remain`, async () => (await voters()) <= size, 60_000, 200);
    await load.progress();
    assert.equal(await voters(), size);
  }
  assert.deepEqual(await untilReplicas(3), ids);
  await load.verify(endpoints);
});

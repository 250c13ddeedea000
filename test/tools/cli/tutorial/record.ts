// Records the session with etcdctl and etcdutl against etcd: `node test/tools/cli/tutorial/record.ts`. Needs etcd's
// binaries on PATH or in $QUORATE_ETCD_DIR, and takes two minutes.
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { repositoryRoot } from "../../../support/paths.ts";
import { programPath } from "../../../support/requirements.ts";
import { sleep } from "../../../support/wait.ts";
import { readSteps, Session } from "./session.ts";

/** Time for an idle cluster to reach a stable state. */
const settleMs = 1500;

const [etcd, etcdctl] = [programPath("etcd"), programPath("etcdctl")];
const version = /version: (\S+)/.exec(spawnSync(etcdctl, ["version"], { encoding: "utf8" }).stdout)?.[1] ?? "unknown";
// etcd 3.5 serves the v2 API only if it is enabled.
const server = { command: [etcd] as const, env: {}, moreConfig: "enable-v2: true\n" };
const answers = [];
{
  await using session = await Session.begin({
    server,
    etcd: { etcdctl, etcdutl: join(dirname(etcdctl), "etcdutl") },
  });
  for (const step of readSteps()) {
    if (step.isEventual) await sleep(settleMs);
    let answer = await session.type(step);
    for (let i = 0; i < 30 && step.isEventual && answer.status !== 0; i++) {
      await sleep(settleMs);
      answer = await session.type(step);
    }
    console.log(`${step.text}\n${answer.stdout}${answer.error}`);
    answers.push({ step: step.text, ...answer });
  }
}
const path = join(repositoryRoot, "test/tools/cli/tutorial/etcd-3.5.recorded.json");
writeFileSync(path, `${JSON.stringify({ version, answers }, undefined, 1)}\n`);

// Records etcdctl's results for etcdctl-rows.txt against etcd: `node test/tools/cli/commands/record.ts`.
import { spawnSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../../support/paths.ts";
import { programPath } from "../../../support/requirements.ts";
import { etcdTarget } from "../../../support/server-under-test.ts";
import { type CommandResult, readRows, runRow } from "./etcdctl-rows.ts";

const etcdctl = programPath("etcdctl 3.5");
const etcd = etcdTarget();
const version = /version: (\S+)/.exec(spawnSync(etcdctl, ["version"], { encoding: "utf8" }).stdout)?.[1] ?? "unknown";
const answers: { [row: string]: CommandResult[] } = {};
{
  await using server = await etcd.start();
  for (const row of readRows()) (answers[row.text] ??= []).push(await runRow(etcdctl, server.endpoint, row));
}
const path = join(repositoryRoot, "test/tools/cli/commands/etcdctl-3.5.recorded.json");
writeFileSync(path, `${JSON.stringify({ version, answers }, undefined, 1)}\n`);

// `quorate undo`, on Quorate and on etcd.
import assert from "node:assert/strict";
import { existsSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type Client, connect, op } from "../../../../sdk/index.ts";
import { applyBatch, differences } from "../../../../tools/cli/undo/changes.ts";
import { iterations } from "../../../support/iterations.ts";
import { type ServerUnderTest, targets } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { runInProcess } from "../run-program.ts";

for (const target of targets()) {
  describe(`undo on ${target.name}`, () => {
    let server: ServerUnderTest;
    let client: Client;
    const planFile = (): string => join(server.dataDir, "undo.jsonl");
    before(async () => {
      server = await target.start({ args: ["--bcrypt-cost=4"] });
      client = await connect({ endpoints: [server.endpoint] });
    });
    after(async () => {
      await client.close();
      await server.dispose();
    });

    async function run(args: readonly string[]) {
      const { status, stdout, stderr } = await runInProcess(args);
      return { status, stderr, output: stdout.length === 0 ? undefined : JSON.parse(stdout.toString()) };
    }
    const undo = (...args: string[]) =>
      run(["undo", `--endpoints=${server.endpoint}`, `--plan-file=${planFile()}`, ...args]);
    const dryRun = (...args: string[]) => undo(...args, "--dry-run");
    /** Runs the command that a preview printed. */
    const apply = ({ output }: Awaited<ReturnType<typeof run>>, ...more: string[]) =>
      run([...output.command.split(" ").slice(1), ...more]);
    const put = async (key: string, value: string, leaseId = 0n) =>
      (await client.kv.put(key, value, { leaseId })).revision;
    async function content(prefix: string): Promise<Record<string, string>> {
      const found: Record<string, string> = {};
      for await (const { key, value } of client.kv.scan({ prefix })) found[key.slice(prefix.length)] = value;
      return found;
    }
    async function fill(prefix: string, count: number): Promise<bigint> {
      let revision = 0n;
      for (let start = 0; start < count; start += 100) {
        const puts = Array.from({ length: 100 }, (_, i) => op.put(`${prefix}${1e6 + start + i}`, `value ${start + i}`));
        ({ revision } = await client
          .txn()
          .then(...puts)
          .commit());
      }
      return revision;
    }

    test("the preview writes nothing, and its command restores, reverts and deletes", async () => {
      for (const key of ["deleted", "modified", "rewritten"]) await put(`a/${key}`, "old");
      const to = await put("a/empty", "");
      await client.kv.delete({ from: "a/deleted", to: "a/f" });
      for (const key of ["a/modified", "a/created", "b"]) await put(key, "new");
      const from = await put("a/rewritten", "old");
      const preview = await dryRun("--prefix=a/", `--to=${to}`);
      assert.deepEqual(preview.output.counts, {
        restore: 2,
        revert: 1,
        delete: 1,
        skipLeased: 0,
        skipExpired: 0,
        skipChanged: 0,
      });
      assert.equal((await client.kv.list("b")).revision, from);
      assert.equal((await apply(preview)).status, 0);
      assert.deepEqual(await content("a/"), { deleted: "old", empty: "", modified: "old", rewritten: "old" });
      assert.deepEqual(await content("b"), { "": "new" });
      assert(!existsSync(planFile()));
      assert.equal((await apply(preview)).status, 0, "repeating a finished undo is no conflict");
      assert.equal((await dryRun("--prefix=a/", `--to=${to}`)).output.command, undefined);
    });

    test("keys that change after the preview are kept and reported", async () => {
      await put("c/deleted", "old");
      await put("c/modified", "old");
      const to = await put("c/quiet", "old");
      await client.kv.delete({ prefix: "c/" });
      for (const key of ["modified", "created"]) await put(`c/${key}`, "bad");
      const preview = await dryRun("--prefix=c/", `--to=${to}`);
      for (const key of ["deleted", "modified", "created"]) await put(`c/${key}`, "later");
      const { status, output } = await apply(preview);
      assert.deepEqual([status, output.undone, output.conflict], [7, 1, 3]);
      assert.deepEqual(await content("c/"), { created: "later", deleted: "later", modified: "later", quiet: "old" });
    });

    test("a key that was recreated and deleted again after --from stays deleted", async () => {
      await put("d/again", "old");
      const to = await put("d/once", "old");
      const { revision: from } = await client.kv.delete({ prefix: "d/" });
      await put("d/again", "later");
      await client.kv.delete("d/again");
      const { status, output } = await apply(await dryRun("--prefix=d/", `--to=${to}`, `--from=${from}`));
      assert.deepEqual(await content("d/"), { once: "old" });
      assert.deepEqual([status, output.skipped], [7, [{ key: "d/again", reason: "conflict" }]]);
    });

    test("the preview lists the keys that have changed after --from as skipped", async () => {
      for (const key of ["again", "fixed", "quiet"]) await put(`p/${key}`, "old");
      const to = await put("p/rewritten", "old");
      const { revision: from } = await client.kv.delete({ prefix: "p/" });
      for (const key of ["again", "new", "rewritten"]) await put(`p/${key}`, "later");
      await client.kv.delete("p/again");
      await put("p/fixed", "old");
      const preview = await dryRun("--prefix=p/", `--to=${to}`, `--from=${from}`);
      assert.deepEqual(preview.output.examples, [
        { action: "skipChanged", key: "p/again" },
        { action: "restore", key: "p/fixed" },
        { action: "restore", key: "p/quiet" },
        { action: "skipChanged", key: "p/rewritten" },
      ]);
      const { output } = await apply(preview);
      assert.deepEqual([output.undone, output.conflict], [2, 2]);
    });

    test("keys of live leases are restored only on request, and those of expired leases never", async () => {
      const [alive, ended, ending] = await Promise.all([1, 2, 3].map(() => client.lease.grant({ ttl: "10m" })));
      await put("l/alive", "v", alive!.id);
      await put("l/ended", "v", ended!.id);
      await put("l/ending", "v", ending!.id);
      const to = await put("l/plain", "v");
      await client.kv.delete({ prefix: "l/" });
      await client.lease.revoke(ended!.id);
      const from = await put("l/lock", "held", alive!.id);
      const { counts } = (await dryRun("--prefix=l/", `--to=${to}`)).output;
      assert.deepEqual(counts, { restore: 1, revert: 0, delete: 0, skipLeased: 3, skipExpired: 1, skipChanged: 0 });

      const { signal } = new AbortController();
      const batch = [];
      for await (const change of differences(
        client,
        { prefix: Buffer.from("l/"), to, from, includesLeased: true },
        signal,
      ))
        if (change.action === "restore") batch.push(change);
      await client.lease.revoke(ending!.id);
      const outcomes = await applyBatch(client, batch, { name: "cluster", signal, log: assert.fail });
      assert.deepEqual(outcomes, ["undone", "expired", "undone"]);
      assert.equal((await apply(await dryRun("--prefix=l/", `--to=${to}`, `--from=${from}`, "--leased"))).status, 0);
      assert.deepEqual(await content("l/"), { alive: "v", lock: "held", plain: "v" });
      assert.equal((await client.kv.get("l/alive"))?.leaseId, alive!.id);
    });

    test("a wide delete and large values are undone", async () => {
      await fill("w/", iterations(1_000, 100_000));
      let to = 0n;
      for (const key of ["a", "b", "c"]) to = await put(`w/${key}`, key.repeat(1_000_000));
      const expected = await content("w/");
      await client.kv.delete({ prefix: "w/" });
      assert.equal((await apply(await dryRun("--prefix=w/", `--to=${to}`))).status, 0);
      assert.deepEqual(await content("w/"), expected);
    });

    test("a time selects the revision that was current then, or is rejected by etcd", async () => {
      const to = await put("t/key", "old");
      const timeMs = Date.now();
      await waitFor("the clock advances", () => Date.now() > timeMs);
      await put("t/key", "new");
      const preview = await dryRun("--prefix=t/", `--to=${new Date(timeMs).toISOString()}`);
      if (target.name === "etcd") return assert.match(preview.stderr, /the server is not Quorate/);
      assert.equal(preview.output.to, Number(to));
      assert.equal((await apply(preview)).status, 0);
      assert.deepEqual(await content("t/"), { key: "old" });
      assert.match((await dryRun("--prefix=t/", "--to=48h")).stderr, /older than the recorded history/);
      assert.match((await dryRun("--prefix=t/", "--to=2026-01-31T09:30")).stderr, /invalid --to/);
    });

    test("without --yes and --from, nothing is written unless the user confirms on a terminal", async () => {
      const to = await put("y/key", "old");
      await put("y/key", "new");
      const args = ["--prefix=y/", `--to=${to}`];
      const answer = (input: string, isTerminal: boolean) =>
        runInProcess(["undo", `--endpoints=${server.endpoint}`, `--plan-file=${planFile()}`, ...args], {
          input,
          isTerminal,
        });
      assert.match((await undo(...args, "--yes")).stderr, /--yes requires --from/);
      assert.match((await answer("y\n", false)).stderr, /standard input is not a terminal; add --dry-run/);
      for (const input of ["n\n", "\n", ""]) {
        const { status, stderr } = await answer(input, true);
        assert.match(stderr, /Apply these changes\? .*undo canceled/);
        assert.equal(status, 1);
      }
      assert.equal((await apply(await dryRun(...args), "--dry-run")).status, 0);
      assert.deepEqual(await content("y/"), { key: "new" });
      assert.equal((await answer("y\n", true)).status, 0);
      assert.deepEqual(await content("y/"), { key: "old" });
    });

    test("bad arguments and a foreign plan file are rejected before writing", async () => {
      const to = await put("x/key", "old");
      const from = await put("x/key", "new");
      for (const [args, message] of [
        [[`--to=${to}`], /requires --prefix/],
        [["--prefix=x/", `--to=${from + 1n}`], /is after revision/],
        [["--prefix=x/", `--to=${to}`, `--from=${from + 1n}`], /after the current revision/],
        [["--prefix=x/", "--to=0"], /invalid --to/],
      ] as const)
        assert.match((await dryRun(...args)).stderr, message);
      const preview = await dryRun("--prefix=x/", `--to=${to}`);
      const other = join(server.dataDir, "other");
      writeFileSync(other, "unrelated");
      const applyWith = (path: string) =>
        run(
          preview.output.command
            .replace(/--plan-file=\S+/, `--plan-file=${path}`)
            .split(" ")
            .slice(1),
        );
      assert.match((await applyWith(other)).stderr, /not the plan of this undo/);
      assert.equal(readFileSync(other, "utf8"), "unrelated");
      assert.equal((await applyWith(`${other}/plan`)).status, 6);

      await client.kv.compact(from);
      assert.match((await apply(preview)).stderr, /has been compacted, and nothing was written/);
      assert(!existsSync(planFile()));
      assert.deepEqual(await content("x/"), { key: "new" });
    });

    // Enables auth, so it must be the last test.
    test("an interrupted undo resumes after its last batch, even if its target has been compacted", async () => {
      const to = await fill("r/", 300);
      const expected = await content("r/");
      const { revision } = await client.kv.delete({ prefix: "r/" });
      const preview = await dryRun("--prefix=r/", `--to=${to}`);
      const quorate = async (command: string) =>
        assert.equal((await runInProcess([`--endpoints=${server.endpoint}`, ...command.split(" ")])).stderr, "");
      for (const command of [
        "role add half",
        "role grant-permission half readwrite r/ r/1000150",
        "role grant-permission half read r/1000150 r0",
        "user add half:secret",
        "user grant-role half half",
        "role add root",
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
      ])
        await quorate(command);
      const interrupted = await apply(preview, "--user=half:secret");
      assert.match(interrupted.stderr, /after 120 of 300 keys: .*permission denied.* To resume, run: quorate/);
      assert.equal(statSync(planFile()).mode & 0o777, 0o600);

      await quorate("--user=root:secret auth disable");
      await client.kv.compact(revision);
      // As a queue's consumer would. Resuming must not restore the key a second time.
      await client.kv.delete("r/1000000");
      delete expected["1000000"];
      const { status, output } = await apply(preview);
      assert.deepEqual([status, output.undone], [0, 300]);
      assert.deepEqual(await content("r/"), expected);
    });
  });
}

// `fileSource` reads one version of a volume while Kubernetes updates it.
import assert from "node:assert/strict";
import fs, { mkdirSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { z } from "zod";
import { fileSource, loadConfig } from "../../../recipes/index.ts";
import { tempDir } from "../../support/temp-dir.ts";

const schema = z.object({ a: z.number().default(0), b: z.number().default(0) });

/** Follows the steps of the kubelet, which deletes the old version file by file. */
class Volume {
  readonly path: string;
  #version = 0;

  constructor(path: string) {
    this.path = path;
    this.update(false);
    for (const name of ["a", "b", "sub"]) symlinkSync(join("..data", name), join(path, name));
  }

  update(isDeletionComplete: boolean): void {
    const [old, dir] = [join(this.path, `..${this.#version}`), `..${++this.#version}`];
    mkdirSync(join(this.path, dir, "sub"), { recursive: true });
    for (const name of ["a", "b", "sub/a", "sub/b"]) writeFileSync(join(this.path, dir, name), `${this.#version}`);
    writeFileSync(join(this.path, dir, "sub/.yaml"), `a: ${this.#version}\nb: ${this.#version}\n`);
    symlinkSync(dir, join(this.path, "..data_tmp"));
    renameSync(join(this.path, "..data_tmp"), join(this.path, "..data"));
    for (const name of isDeletionComplete ? [""] : ["a", "sub/a"])
      rmSync(join(old, name), { recursive: true, force: true });
  }
}

/** Calls `onCall` after each call that looks at the file system. */
function afterEachCall(t: TestContext, onCall: () => void): void {
  for (const name of ["stat", "readdir", "readlink", "realpath"] as const) {
    const original = fs.promises[name] as (path: string) => Promise<unknown>;
    t.mock.method(fs.promises, name, (path: string) => original(path).finally(onCall));
  }
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
}

for (const [title, name] of Object.entries({ "a volume": "", "its subdirectory": "sub", "its file": "sub/.yaml" })) {
  test(`a reload of ${title} gets one complete version, wherever an update interrupts it`, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const volume = new Volume(tempDir(t));
    await using config = await loadConfig({
      schema,
      sources: [fileSource(join(volume.path, name), { optional: true })],
    });
    let [remaining, isDeletionComplete] = [0, false];
    afterEachCall(t, () => {
      if (--remaining === 0) volume.update(isDeletionComplete);
    });
    for (isDeletionComplete of [false, true]) {
      for (let step = 1; step <= 12; step++) {
        remaining = step;
        await config.reload();
        const { a, b } = config.current;
        assert(config.rejection === undefined && a > 0 && a === b, `step ${step}: ${a} and ${b}`);
      }
    }
  });
}

test("a volume that changes during every read is reported", async (t) => {
  const volume = new Volume(tempDir(t));
  let calls = 0;
  afterEachCall(t, () => {
    if (++calls % 4 === 0) volume.update(true);
  });
  await assert.rejects(loadConfig({ schema, sources: [fileSource(volume.path)] }), /replaced during each of 200 reads/);
});

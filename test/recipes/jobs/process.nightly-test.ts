// Jobs keep the process alive, and nothing does after the client is closed.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { repositoryRoot } from "../../support/paths.ts";
import { eachTarget } from "../support.ts";

const packageUrl = pathToFileURL(join(repositoryRoot, "recipes/everything.ts")).href;

/** Runs a program that must exit without being killed. */
function run(program: string, endpoint: string) {
  const source = `import { connect, Mutex, Queue, startSchedule, startSingleton } from ${JSON.stringify(packageUrl)};
    const client = await connect({ endpoints: ${JSON.stringify(endpoint)}, electionTimeout: 100 });
    ${program}`;
  const options = { encoding: "utf8", timeout: 60_000, killSignal: "SIGKILL" } as const;
  const { status, stdout, stderr } = spawnSync(process.execPath, ["--input-type=module", "-e", source], options);
  return [status, stdout + stderr];
}

eachTarget((world) => {
  test("closing the client ends a program, whatever its jobs wait for", () => {
    const program = `
      const paused = startSingleton(client, "paused", () => undefined, { restartDelay: "1h" });
      const never = startSchedule(client, "never", "0 0 1 1 *", () => undefined);
      const queue = new Queue(client, "jobs");
      // An acknowledgement that the close interrupts would print a warning.
      queue.consume(() => new Promise(() => {}));
      const reaches = (job, wanted) => new Promise((resolve) => job.on("state", (state) => state === wanted && resolve()));
      await Promise.all([reaches(paused, "backoff"), reaches(never, "running")]);
      await queue.add("x");
      await client.close();
      console.log("closed");`;
    assert.deepEqual(run(program, world.server.endpoint), [0, "closed\n"]);
  });

  test("without a logger, the warning about a failed job has the stack of its error", () => {
    const program = `
      function loadReport() { throw new TypeError("no \\u001b[2J data"); }
      const job = startSingleton(client, "broken", loadReport, { restartDelay: "1h" });
      job.on("state", (state) => state === "backoff" && job.close());`;
    const [status, output] = run(program, world.server.endpoint);
    assert.equal(status, 0);
    assert.match(
      String(output),
      /job broken failed; .* \(at \d{4}-.*\nTypeError: no \\x1b\[2J data\n +at .*loadReport/,
    );
  });

  test("a callback with a runTimeout keeps the program alive until that has elapsed", () => {
    const program = `
      const hang = ({ signal }) => new Promise((resolve) => signal.addEventListener("abort", resolve));
      await new Mutex(client, "hung").runExclusive(hang, { runTimeout: 300 }).catch(({ code }) => console.log(code));`;
    assert.deepEqual(run(program, world.server.endpoint), [0, "TIMEOUT\n"]);
  });

  test("a job keeps the program alive until it is closed, whichever instance runs it", () => {
    const program = `
      const job = startSingleton(client, "job", ({ signal }) =>
        new Promise((resolve) => signal.addEventListener("abort", () => resolve(console.log("stopped")))));
      job.on("state", (state) => state === "running" && setTimeout(() => job.close(), 300).unref());`;
    assert.deepEqual(run(program, world.server.endpoint), [0, "stopped\n"]);
  });
});

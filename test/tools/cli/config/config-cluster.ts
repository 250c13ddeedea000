// A server with auth enabled and least-privilege users, for the tests of `quorate config`.
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import type { ReleaseStatus } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launchNode, type TestProcess } from "../../../support/process.ts";
import type { Target } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { cleanEnvironment, longTimeouts, type RunOptions, runInProcess } from "../run-program.ts";

type Options = Pick<RunOptions, "input" | "env">;

export type ConfigCluster = Awaited<ReturnType<typeof startConfigCluster>>;

/**
 * The user `deploy` can write everything under `config/`. The user `app` can read `plain/`, and has an application's
 * permissions on `config/NAME` for each of `names`.
 */
export async function startConfigCluster(target: Target, names: readonly string[]) {
  const server = await target.start({ args: ["--bcrypt-cost=4"] });
  const { endpoint } = server;
  await using admin = await connect(endpoint);
  for (const user of ["root", "deploy", "app"]) {
    await admin.auth.roles.add(user);
    await admin.auth.users.add(user, "password");
    await admin.auth.users.grantRole(user, user);
  }
  const { roles } = admin.auth;
  await roles.grantPermission("deploy", "readwrite", { prefix: "config/" });
  await roles.grantPermission("app", "read", { prefix: "plain/" });
  for (const name of names) {
    await roles.grantPermission("app", "read", `config/${name}/current`);
    await roles.grantPermission("app", "readwrite", { prefix: `config/${name}/reports/` });
  }
  await admin.auth.enable();
  const connectAs = (username: string) =>
    connect({ endpoints: endpoint, credentials: { username, password: "password" } });
  const [root, app] = await Promise.all([connectAs("root"), connectAs("app")]);
  const argsOf = (user: string, args: readonly string[]) => [
    `--endpoints=${endpoint}`,
    `--user=${user}`,
    "config",
    ...args,
  ];
  const login = { QUORATECTL_PASSWORD: "password" };

  /** Runs `quorate config` in this process. */
  async function run(user: string, args: readonly string[], { input = "", env }: Options = {}) {
    const { status, stdout, stderr } = await runInProcess(argsOf(user, args), { input, env: { ...login, ...env } });
    return { status, stdout: stdout.toString(), stderr };
  }

  /** Runs a command that must succeed as `deploy`, and parses its output. */
  async function json<T = Record<string, unknown>>(args: readonly string[], options: Options = {}): Promise<T> {
    const { status, stdout, stderr } = await run("deploy", args, options);
    assert.equal(status, 0, stderr);
    return JSON.parse(stdout) as T;
  }

  return {
    endpoint,
    login,
    root,
    app,
    run,
    json,
    publish: (name: string, values: object, flags: readonly string[] = [], env: Options["env"] = {}) =>
      run("deploy", ["publish", name, "-", "--create", ...flags], { input: JSON.stringify(values), env }),
    /** Starts `quorate config` as a process that is killed after the test. */
    start(t: TestContext, user: string, args: readonly string[], { input = "", env }: Options = {}): TestProcess {
      const child = launchNode([quorateProgram, ...argsOf(user, args)], {
        input,
        env: { ...cleanEnvironment(), ...longTimeouts, ...login, ...env },
      });
      t.after(() => child.kill());
      return child;
    },
    /** Waits until the instances are as listed, each as `id version state`. */
    waitForInstances: (name: string, ...expected: readonly string[]): Promise<void> =>
      waitFor(
        `the instances of ${name} are ${expected}`,
        async () => {
          const { instances } = await json<ReleaseStatus>(["status", name]);
          return instances.map(({ id, version, state }) => `${id} ${version} ${state}`).join() === expected.join();
        },
        60_000,
        25,
      ),
    async close(): Promise<void> {
      await Promise.all([root.close(), app.close()]);
      await server.dispose();
    },
  };
}

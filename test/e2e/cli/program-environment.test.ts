// A child process must use the cluster of the command that has started it.
import assert from "node:assert/strict";
import { resolve } from "node:path";
import { test } from "node:test";
import type { CommandContext } from "../../../server/cli/client/context.ts";
import { type Environment, FlagValues } from "../../../server/cli/client/flag-values.ts";
import { globalFlags } from "../../../server/cli/client/global-flags.ts";
import { passEnvFlag, programEnvironment } from "../../../server/cli/process/environment.ts";
import { tempDir } from "../../support/temp-dir.ts";

test("a program gets the flags that select the cluster, but no credentials", (t) => {
  const home = { XDG_CONFIG_HOME: tempDir(t) };
  const check = (typed: Record<string, string>, inherited: Environment, expected: Environment, local = {}): void => {
    const given = new Map(Object.entries(typed).map(([name, value]) => [name, [value]]));
    const flags = new FlagValues([...globalFlags, passEnvFlag], given, { ...inherited, ...local }, ["endpoints"]);
    const context = { flags, io: { environment: { ...home, ...inherited } }, namespace: "" };
    assert.deepEqual(programEnvironment(context as unknown as CommandContext), { ...home, ...expected });
  };
  const own = { QUORATECTL_ENDPOINTS: "a:1,a:2" };
  check({}, {}, {});
  check({ endpoints: "a:1,a:2" }, {}, own);
  check({ endpoints: "a:1,a:2" }, { ETCDCTL_ENDPOINTS: "b:1" }, { ...own, ETCDCTL_ENDPOINTS: "a:1,a:2" });
  check({ "pki-dir": "pki" }, {}, own, own);
  check({ "discovery-srv": "a.example" }, {}, { QUORATECTL_DISCOVERY_SRV: "a.example" });
  check({ cacert: "ca.pem", cert: "cert.pem", key: "key.pem" }, {}, { QUORATECTL_CACERT: resolve("ca.pem") });
});

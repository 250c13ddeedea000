// The flags of a member's sidecars are those of the commands that the sidecars run.
import assert from "node:assert/strict";
import { test } from "node:test";
import { loadCommands } from "../../../../tools/cli/client/command-description.ts";
import { commandTable } from "../../../../tools/cli/client/commands-table.ts";
import { flagsOf } from "../../../../tools/cli/client/parse-command.ts";
import { flagsByName } from "../../../../tools/cli/serve/flags-table.ts";
import { resolveSidecars } from "../../../../tools/cli/serve/resolve-sidecars.ts";
import { mergeSettings } from "../../../../tools/cli/serve/settings-table.ts";

for (const sidecar of ["console", "registry"]) {
  test(`every --${sidecar}-NAME of a member reaches a flag --NAME of the command, which has the same default`, async () => {
    const [command] = await loadCommands(commandTable, sidecar);
    const own = [...flagsByName.values()].filter(({ name }) => name.startsWith(`${sidecar}-`));
    const text = "1";
    const { table } = mergeSettings(own.map((flag) => ({ flag, text, source: "command line", label: flag.name })));
    const [resolved] = resolveSidecars(table);
    assert.equal(resolved?.name, sidecar);
    for (const flag of own) {
      const name = flag.name.slice(sidecar.length + 1);
      assert(resolved.flags.includes(`--${name}=${text}`), `${flag.name} is not passed on`);
      assert.equal(flagsOf(command!).find((each) => each.name === name)?.default, flag.default, flag.name);
    }
  });
}

// An application in a container, whose files are mounted alone into a read-only or a writable directory.
// Arguments: the context file, the rendered file, a rendered file on a full disk, and the offset of the clock.
import assert from "node:assert/strict";
import { statSync, utimesSync } from "node:fs";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { updateFile } from "../../../tools/cli/config/rendered-file.ts";

const [context, rendered, full, offsetMs] = process.argv.slice(2) as [string, string, string, string];
const clock = { ...globalClock, wallMs: () => Date.now() + Number(offsetMs) };
const client = await connect({ ...clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: context }), clock });
await client.close({ timeout: "1m" });

const options = { mode: 0o600, reloadTimeoutMs: 60_000, environment: process.env, warn: console.error };
await updateFile("a longer text", { ...options, path: rendered, reloadCommand: "" });
await updateFile("new", { ...options, path: rendered, reloadCommand: "true" });
utimesSync(rendered, 0, 0);
await updateFile("new", { ...options, path: rendered, reloadCommand: "true" });
assert.equal(statSync(rendered).mtimeMs, 0, "an unchanged file was written");
await updateFile("x".repeat(100_000), { ...options, path: full, reloadCommand: "" }).catch((error: Error) =>
  console.log(error.message),
);
process.seteuid!(65_534);
await assert.rejects(updateFile("other", { ...options, path: "/run/foreign", reloadCommand: "" }), /set --mode/);

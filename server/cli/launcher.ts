#!/usr/bin/env node
// Entry point of the installed program. It is built as CommonJS, next to the bundle of dispatch.ts.
import { join } from "node:path";
import { loadBundle } from "./code-cache.ts";
import type * as Program from "./dispatch.ts";

const args = process.argv.slice(2);
// Each command runs different functions, so each has its own cache. A cache is written only once, so a run that just
// prints help must not write that of its command.
const isHelp = args.some((arg) => ["-h", "--help", "--version"].includes(arg));
const command = isHelp ? "help" : (/^[a-z-]{1,32}$/.exec(args[0] ?? "")?.[0] ?? "default");
const cacheFile = join(__dirname, "cache", `node${process.versions.modules}-${command}`);
const bundle = loadBundle<typeof Program>(join(__dirname, "program.js"), cacheFile);

// If the event loop runs empty before the command has finished, fail as Node.js does for an unsettled top-level await.
process.exitCode = 13;
void bundle.exports.dispatch(args).then((status) => {
  process.exitCode = status;
  // A mistyped command must not leave a file.
  if (!status) bundle.saveCache();
  // Output is already flushed. Exit explicitly, because an open stdin would keep the process alive.
  if (status !== undefined) process.exit(status);
});

// Entry point of a sidecar process: runs a client command and stops when the parent member exits.
import { processIo } from "../client/io.ts";
import { runClient } from "../client/run.ts";

process.once("disconnect", () => process.kill(process.pid, "SIGTERM"));
// As in main.ts: a bundle has no top-level await, and a command that never finishes must fail.
process.exitCode = 13;
void runClient(process.argv.slice(2), processIo()).then((status) => process.exit(status));

// Entry point of a sidecar process: runs a client command and stops when the parent member exits.
import { processIo } from "../client/io.ts";
import { runClient } from "../client/run.ts";

process.once("disconnect", () => process.kill(process.pid, "SIGTERM"));
process.exit(await runClient(process.argv.slice(2), processIo()));

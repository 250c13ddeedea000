// Entry point of a sidecar process: runs a client command and stops when the parent member exits.
import { variablesOf } from "../client/global-flags.ts";
import { processIo } from "../client/io.ts";
import { runClient } from "../client/run.ts";

process.once("disconnect", () => process.kill(process.pid, "SIGTERM"));
const [name] = process.argv.slice(2);
// Drop inherited client variables that could select another cluster. The console also gets no credentials, because its
// users log in themselves.
const flags = ["discovery-srv", ...(name === "console" ? ["user", "password", "auth-jwt-token"] : [])];
const unwanted = new Set(flags.flatMap(variablesOf));
const environment = Object.fromEntries(Object.entries(process.env).filter(([variable]) => !unwanted.has(variable)));
process.exit(await runClient(process.argv.slice(2), { ...processIo(), environment }));

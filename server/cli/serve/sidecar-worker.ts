// A client command that lives and dies with the member that started it.
import { variablesOf } from "../client/global-flags.ts";
import { processIo } from "../client/io.ts";
import { runClient } from "../client/run.ts";

process.once("disconnect", () => process.kill(process.pid, "SIGTERM"));
const [name] = process.argv.slice(2);
// Variables for the operator's own commands must not lead to another cluster, and people log in to the console by themselves.
const flags = ["discovery-srv", ...(name === "console" ? ["user", "password", "auth-jwt-token"] : [])];
const unwanted = new Set(flags.flatMap(variablesOf));
const environment = Object.fromEntries(Object.entries(process.env).filter(([variable]) => !unwanted.has(variable)));
process.exit(await runClient(process.argv.slice(2), { ...processIo(), environment }));

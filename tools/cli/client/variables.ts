// Finds environment variables that were meant for a client but have no effect. A member reads QUORATE_*; commands and
// applications read QUORATECTL_*.
import { nearestName } from "../nearest-name.ts";
import type { Environment } from "./flag-values.ts";
import { globalFlags, variablesOf } from "./global-flags.ts";

const clientVariables = [
  ...globalFlags.filter(({ name }) => name !== "help").map(({ name }) => variablesOf(name)[0]!),
  // A command may start an application, so it accepts the variables of applications too.
  "QUORATECTL_ADVERTISE_ADDRESS",
  "QUORATECTL_API_TOKEN",
  "QUORATECTL_API_URL",
  "QUORATECTL_ENCRYPTION_KEYS",
  "QUORATECTL_WATCH_KEY",
  "QUORATECTL_WATCH_RANGE_END",
];

/** Flags that a member has too. They are listed here, so that a command need not load the member's flags. */
const memberVariables = [
  "QUORATE_ALLOW_UNTERMINATED_NAMESPACE",
  "QUORATE_DISCOVERY_SRV",
  "QUORATE_DISCOVERY_SRV_NAME",
  "QUORATE_MAX_REQUEST_BYTES",
  "QUORATE_PKI_DIR",
  "QUORATE_SERVICE_PREFIX",
];

/** Returns a warning for each unknown QUORATECTL_ variable, and for each client variable that has a member's prefix. */
export function variableWarnings(environment: Environment): readonly string[] {
  const warnings: string[] = [];
  for (const [name, value] of Object.entries(environment)) {
    if (!value || clientVariables.includes(name) || memberVariables.includes(name)) continue;
    const asClient = name.replace(/^QUORATE_/, "QUORATECTL_");
    if (name.startsWith("QUORATECTL_")) {
      const near = nearestName(name, clientVariables);
      warnings.push(`unrecognized environment variable ${name}${near === undefined ? "" : `; did you mean ${near}?`}`);
    } else if (name === "QUORATE_CONFIG_KEYS") {
      warnings.push(`unrecognized environment variable ${name}; did you mean QUORATECTL_ENCRYPTION_KEYS?`);
    } else if (clientVariables.includes(asClient) && !environment[asClient]) {
      warnings.push(`ignoring ${name}: only a member reads QUORATE_ variables; set ${asClient}`);
    }
  }
  return warnings;
}

/** Returns a warning if a member with this environment has another service prefix than the command, which has `used`. */
export function servicePrefixWarning(environment: Environment, used: string): string | undefined {
  const ofMember = environment["QUORATE_SERVICE_PREFIX"];
  if (!ofMember || ofMember === used) return undefined;
  return (
    `ignoring QUORATE_SERVICE_PREFIX=${ofMember}: only a member reads it, and this command uses ${used}; ` +
    "set QUORATECTL_SERVICE_PREFIX"
  );
}

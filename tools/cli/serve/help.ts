// Renders `quorate serve --help` and `quorate init --help`.
import { init } from "../commands/init.ts";
import type { Flag } from "../flag.ts";
import { addFlagHelp, createYargs } from "../yargs.ts";
import { featureGates, flagGroups, olderFlags } from "./flags-table.ts";

/** Returns the help for the server flags. */
export async function serveHelp(command: "serve" | "init"): Promise<string> {
  const parser = createYargs().usage(
    command === "init"
      ? `quorate init [flags]\n\n${init.summary}. ${init.details}`
      : "quorate [serve] [flags]\n\nRuns a cluster member.",
  );
  for (const { title, flags } of flagGroups) {
    const used = flags.filter(({ effect }) => effect.kind === "used").map(withChoices);
    addFlagHelp(parser, command === "init" ? used.map(withInitDefault) : used, `${title}:`);
  }
  return `${await parser.epilog(epilog()).getHelp()}\n`;
}

/** The defaults that resolve-pki.ts derives from the advertised host. */
const initDefaults: { readonly [flag: string]: string } = {
  name: "the advertised host",
  "listen-peer-urls": "https://0.0.0.0:2380, or the advertised host if it is loopback",
  "listen-client-urls": "https://0.0.0.0:2379, or the advertised host if it is loopback",
  "initial-advertise-peer-urls": "https://<advertised host>:2380",
  "advertise-client-urls": "https://<advertised host>:2379",
};

const withInitDefault = (flag: Flag): Flag => ({ ...flag, default: initDefaults[flag.name] ?? flag.default });

/** Appends the allowed values to a flag's help text. */
export function withChoices(flag: Flag): Flag {
  const choices = flag.choices?.filter((choice) => choice !== "") ?? [];
  return choices.length < 2 ? flag : { ...flag, help: `${flag.help} One of: ${choices.join(", ")}.` };
}

function epilog(): string {
  const all = [...flagGroups.flatMap(({ flags }) => flags), ...olderFlags];
  const names = (kind: Flag["effect"]["kind"]): string =>
    all
      .filter(({ effect }) => effect.kind === kind)
      .map(({ name }) => `--${name}`)
      .join(" ");
  const gates = (isUsed: boolean): string =>
    featureGates
      .filter((gate) => (gate.isUsed ?? false) === isUsed)
      .map(({ name }) => name)
      .join(", ");
  return `Precedence, highest first, with --data-dir as the example: the command line, QUORATE_DATA_DIR, ETCD_DATA_DIR, \
--config-file, QUORATE_DEFAULT_DATA_DIR (for container images), the default. Unlike in etcd, a configuration file does not \
disable flags and environment variables. An overridden setting is logged as a warning. If a flag is repeated, the last value wins.

Logs are written to stderr as JSON lines, or in a human-readable format if stderr is a terminal and --log-format is not set.

Accepted for etcd compatibility, without effect: ${names("no-effect")}

Not supported, and rejected unless set to the default: ${names("unsupported")}

Deprecated aliases: ${names("renamed")}

Feature gates: ${gates(true)}. Accepted without effect: ${gates(false)}.

Exit status: 0 after --help and --version, 1 if the member fails, 2 for an invalid configuration, 143 after SIGTERM and 130 \
after SIGINT (0 when running as PID 1).`;
}

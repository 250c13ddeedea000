// Parses the command line of a development tool.
import { type ParseArgsConfig, parseArgs } from "node:util";

/** Like `parseArgs`, but prints `usage` and exits: with status 0 for `--help`, and with 2 for an invalid option. */
export function parseOptionsOrExit<Config extends ParseArgsConfig & { args: string[] }>(
  usage: string,
  config: Config,
): ReturnType<typeof parseArgs<Config>> {
  if (config.args.includes("--help") || config.args.includes("-h")) {
    process.stdout.write(usage);
    process.exit(0);
  }
  try {
    return parseArgs(config);
  } catch (error) {
    process.stderr.write(`failed to parse the options: ${(error as Error).message}\n${usage}`);
    process.exit(2);
  }
}

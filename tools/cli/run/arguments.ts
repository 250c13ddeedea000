// The flags of `run`. All are validated before anything is started.
import { randomBytes } from "node:crypto";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import type { RegisterOptions } from "../../../recipes/for-tools.ts";
import type { ListenAddress } from "../../local-api/index.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { parseAddressFlag } from "../client/host-port.ts";
import { readTextFile } from "../client/read-input.ts";
import { keysFlag } from "../config/arguments.ts";
import { cacheFileFlag, reportFlags, sourceFlag } from "../config/subscribe.ts";
import { flag } from "../flag.ts";
import { passEnvFlag, stopTimeoutFlag } from "../process/environment.ts";
import { instanceFlags, readInstance } from "../service/arguments.ts";
import { checkFlags } from "../service/checks.ts";
import { drainDelayFlag, readRegistration } from "../service/registration.ts";

const registrationFlags = [...instanceFlags, drainDelayFlag];

const configFlags = [
  sourceFlag,
  flag.duration(
    "start-period",
    "Time in which the program can reject a version; at its start, failed health checks reject none",
    "5s",
  ),
  cacheFileFlag,
  keysFlag,
  ...reportFlags,
];

export const runFlags = [
  flag.string("name", "Service to register the program as"),
  ...registrationFlags,
  ...checkFlags,
  flag.string("config", "Configuration that the API serves, such as releases/reports"),
  ...configFlags,
  flag.string("listen", "Address of the API: a loopback host:port or unix:PATH; by default a free port"),
  flag.string("token-file", "File with the token of the API; by default the token is random"),
  flag.duration("ttl", "Session TTL; the registration and the locks expire if keepalives stop for this long", "15s"),
  stopTimeoutFlag,
  passEnvFlag,
];

export interface RunPlan {
  /** Empty for a sidecar. */
  readonly command: readonly string[];
  readonly address: ListenAddress;
  readonly token: string;
  readonly registration: RegisterOptions | undefined;
}

export function readPlan(context: CommandContext): RunPlan {
  const { args: command, dashAt, flags } = context;
  if (command.length > 0 && dashAt !== 0)
    throw badArguments("run takes no arguments but a program after --: run quorate run [flags] -- PROGRAM");
  if (command.length === 0 && !(flags.isSet("listen") && flags.isSet("token-file")))
    throw badArguments(
      "run requires a program after --, or --listen and --token-file to serve a program that runs elsewhere",
    );
  const [hasName, hasConfig] = [flags.isSet("name"), flags.isSet("config")];
  const hasReleases = hasConfig && flags.string("source") === "release";
  const requirements = [
    [registrationFlags, hasName, "--name"],
    [configFlags, hasConfig, "--config"],
    [reportFlags, hasReleases, "--source release"],
    [checkFlags, hasName || hasReleases, "--name, or --config with --source release"],
    [[stopTimeoutFlag], command.length > 0, "a program after --"],
    [[passEnvFlag], command.length > 0 || flags.isSet("check-command"), "a program after --, or --check-command"],
  ] as const;
  for (const [dependents, isMet, requirement] of requirements) {
    const unused = dependents.find(({ name }) => flags.isGiven(name));
    if (unused !== undefined && !isMet) throw badArguments(`--${unused.name} requires ${requirement}`);
  }
  if (hasName && flags.string("address") === "")
    throw badArguments("--name requires --address HOST:PORT, at which others reach the program");
  if (hasConfig && flags.string("config") === "") throw badArguments("invalid --config: the value is empty");
  const registration = hasName ? readRegistration(context, readInstance(context, flags.string("name"))) : undefined;
  return { command, address: readListenAddress(context), token: readToken(context), registration };
}

function readListenAddress({ flags }: CommandContext): ListenAddress {
  if (!flags.isSet("listen")) return { host: "127.0.0.1", port: 0 };
  const text = flags.string("listen");
  const path = /^unix:(?:\/\/)?(.+)/.exec(text)?.[1];
  if (path !== undefined) return { path };
  const address = parseAddressFlag(text, "--listen");
  if (isLoopbackHost(address.host)) return address;
  throw badArguments(
    `invalid --listen: expected a loopback address, such as 127.0.0.1:2378, or unix:PATH, got ${text}`,
  );
}

function readToken({ flags }: CommandContext): string {
  if (!flags.isSet("token-file")) return randomBytes(32).toString("hex");
  const token = readTextFile(flags.string("token-file")).trim();
  if (/^[!-~]{16,1024}$/.test(token)) return token;
  throw badArguments(
    "invalid --token-file: expected one line of 16 to 1024 ASCII characters without spaces; create it with openssl rand -hex 32",
  );
}

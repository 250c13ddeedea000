// Arguments, flags and error advice shared by the `service` commands.

import { isObject } from "../../../lib/text/json-fields.ts";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import {
  advertisedAddress,
  checkEnvoySettings,
  checkedId,
  checkedService,
  parseJson,
  type RegisterOptions,
} from "../../../recipes/for-tools.ts";
import { QuorateError } from "../../../sdk/index.ts";
import { parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { flag } from "../flag.ts";

export const instanceFlags = [
  flag.string("address", "Address to advertise: host:port or unix:PATH"),
  flag.string("id", "Stable instance ID; a later registration with the same ID replaces this one"),
  flag.string("zone", "Availability zone, for zone-aware load balancing"),
  flag.string("weight", "Relative load balancing weight", "1"),
  flag.string("metadata", "Instance metadata as JSON"),
];

/** Returns the instance of a `service` command, whose argument is the service name. */
export function instanceOf(context: CommandContext, command: "register" | "add-persistent"): RegisterOptions {
  const [name] = context.args;
  if (name !== undefined && context.flags.string("address") !== "") return readInstance(context, name);
  throw badArguments(
    `service ${command} requires a service name and an address: run quorate service ${command} NAME --address HOST:PORT`,
  );
}

/** Validates the service name and {@link instanceFlags}. `weight` is set only if the flag is. */
export function readInstance({ flags }: CommandContext, name: string): RegisterOptions {
  const address = flags.string("address");
  const [id, zone] = [flags.string("id"), flags.string("zone")];
  return {
    service: checked(() => checkedService(name)),
    address: checked(() => advertisedAddress(address, undefined)),
    metadata: readMetadata(flags.string("metadata"), zone),
    ...(flags.isSet("weight") ? { weight: readWeight(flags.string("weight"), "--weight") } : {}),
    ...(id === "" ? {} : { id: checked(() => checkedId(id)) }),
    ...(zone === "" ? {} : { zone }),
  };
}

export function readWeight(text: string, subject: string): number {
  const weight = text.trim() === "" ? Number.NaN : Number(text);
  if (weight >= 0 && Number.isFinite(weight)) return weight;
  throw badArguments(`invalid ${subject}: expected a non-negative number, got ${text}`);
}

function readMetadata(text: string, zone: string): unknown {
  if (text === "") return undefined;
  let metadata: unknown;
  try {
    metadata = parseJson(text);
  } catch {
    throw badArguments(`invalid --metadata: expected JSON, such as '{"version":2}', got ${text}`);
  }
  if (zone !== "" && !isObject(metadata)) {
    throw badArguments(
      `invalid --metadata: expected a JSON object, such as '{"version":2}', because --zone is stored in it`,
    );
  }
  checked(() => checkEnvoySettings(metadata));
  return metadata;
}

/** Converts a validation error from the recipes into a bad-arguments error. */
export function checked<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw badArguments((error as Error).message);
  }
}

/**
 * Returns an error handler that adds the required `role grant-permission` command to a permission error. `prefix` is
 * relative to the service prefix.
 */
export const advise =
  ({ namespace, flags }: CommandContext, permission: "read" | "readwrite", prefix: string) =>
  (error: unknown): never => {
    if (!(error instanceof QuorateError) || error.code !== "PERMISSION_DENIED") throw error;
    const keys = namespace + parseServicePrefix(flags.string("service-prefix")) + prefix;
    const grant = `quorate role grant-permission ROLE ${permission} ${shellQuote(keys)} --prefix`;
    const other = prefix === "" ? ", or specify a prefix that the user can read" : "";
    const remedy = `to grant access to one of the user's roles, run ${grant}${other}`;
    throw new CommandError(`etcdserver: permission denied: ${remedy}`, undefined, { cause: error });
  };

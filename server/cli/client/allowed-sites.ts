// The flags with which the commands that serve HTTP make exceptions from lib/foreign-requests.ts.
import { hostname } from "node:os";
import type { AllowedSites } from "../../lib/foreign-requests.ts";
import { flag } from "./command-description.ts";
import type { FlagValues } from "./flag-values.ts";

export const allowedHostsFlag = flag.list(
  "allowed-hosts",
  "Comma-separated public hostnames accepted in the Host header of plaintext HTTP requests, or * for any",
);
export const corsFlag = flag.list("cors", "Comma-separated origins whose web pages may send requests, or * for any");

/**
 * Returns --allowed-hosts with the listener's own names, which often resolve to a loopback address on its machine.
 *
 * @param addressFlags The flags with the listener's addresses, as `host:port` or URLs.
 */
export const readAllowedHosts = (flags: FlagValues, ...addressFlags: string[]): string[] => [
  ...flags.list("allowed-hosts"),
  ...addressFlags.map((name) => flags.string(name).replace(/^\w+:\/\/|\/$/g, "")).filter(Boolean),
  hostname(),
];

export const readAllowedSites = (flags: FlagValues, ...addressFlags: string[]): AllowedSites => ({
  origins: flags.list("cors"),
  hosts: readAllowedHosts(flags, ...addressFlags),
});

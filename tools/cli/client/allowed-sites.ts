// The flags with which the commands that serve HTTP make exceptions from lib/foreign-requests.ts.
import { hostname } from "node:os";
import { type AllowedSites, type ParsedSite, parseHost, parseOrigin } from "../../../lib/net/foreign-requests.ts";
import { flag } from "../flag.ts";
import { badArguments } from "./command-error.ts";
import type { FlagValues } from "./flag-values.ts";

export const allowedHostsFlag = flag.list(
  "allowed-hosts",
  "Comma-separated public hostnames accepted in the Host header of plaintext HTTP requests, or * for any",
);
export const corsFlag = flag.list("cors", "Comma-separated origins whose web pages may send requests, or * for any");

/** Returns the entries of --cors or --allowed-hosts. @throws CommandError if no request can match one. */
export const readSites = (flags: FlagValues, name: string, parse: (text: string) => ParsedSite): string[] =>
  flags.list(name).map((text) => {
    const site = parse(text);
    if (typeof site === "string") return site;
    throw badArguments(`invalid --${name} "${text}": expected ${site.expected}, such as ${site.example}`);
  });

/**
 * Returns --allowed-hosts with the listener's own names, which often resolve to a loopback address on its machine.
 *
 * @param addressFlags The flags with the listener's addresses, as `host:port` or URLs.
 */
export const readAllowedHosts = (flags: FlagValues, ...addressFlags: string[]): string[] => [
  ...readSites(flags, "allowed-hosts", parseHost),
  ...addressFlags.map((name) => flags.string(name).replace(/^\w+:\/\/|\/$/g, "")).filter(Boolean),
  hostname(),
];

export const readAllowedSites = (flags: FlagValues, ...addressFlags: string[]): AllowedSites => ({
  origins: readSites(flags, "cors", parseOrigin),
  hosts: readAllowedHosts(flags, ...addressFlags),
});

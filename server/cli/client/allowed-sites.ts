// The flags with which the commands that serve HTTP make exceptions from lib/foreign-requests.ts.
import type { AllowedSites } from "../../lib/foreign-requests.ts";
import { flag } from "./command-description.ts";
import type { FlagValues } from "./flag-values.ts";

export const allowedHostsFlag = flag.list(
  "allowed-hosts",
  "Comma-separated public hostnames accepted in the Host header of plaintext HTTP requests, or * for any",
);
export const corsFlag = flag.list("cors", "Comma-separated origins whose web pages may send requests, or * for any");

export const readAllowedSites = (flags: FlagValues): AllowedSites => ({
  origins: flags.list("cors"),
  hosts: flags.list("allowed-hosts"),
});

// Parses `host:port` flag values.

import { redactUrl } from "../../../lib/text/redact-url.ts";
import { readHostPort } from "../serve/flag-value.ts";
import { badArguments } from "./command-error.ts";

/**
 * Parses `host:port`, `[::1]:port` or `:port`. The port is required unless `defaultPort` is given. @throws CommandError
 */
export function parseAddressFlag(
  text: string,
  flag: string,
  defaultPort?: number,
): { readonly host: string; readonly port: number } {
  const address = readHostPort(text, defaultPort);
  if (address !== undefined) return address;
  throw badArguments(
    `invalid ${flag}: expected host:port, such as 127.0.0.1:23790, got ${text.includes("@") ? redactUrl(text) : text}`,
  );
}

// `host:port` as flags have it.
import { readHostPort } from "../serve/flag-value.ts";
import { badArguments } from "./command-error.ts";

/** Reads `host:port`, `[::1]:port` or `:port`; without a default the port must be there. @throws CommandError */
export function parseHostPort(
  text: string,
  flag: string,
  defaultPort?: number,
): { readonly host: string; readonly port: number } {
  const address = readHostPort(text, defaultPort);
  if (address !== undefined) return address;
  throw badArguments(`${flag}: expected host:port, such as 127.0.0.1:23790, found ${text}`);
}

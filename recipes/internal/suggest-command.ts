// Commands that an error suggests. The user pastes them into a shell that knows nothing of the client's namespace.

import { shellQuote, shellQuotePositional } from "../../lib/text/shell-quote.ts";
import type { Client } from "../../sdk/index.ts";

/** Returns `quorate COMMAND KEY ARGUMENTS`, for a `key` or name in the namespace of `client`. `command` may end with flags. */
export function suggestCommand(
  client: Pick<Client, "namespace">,
  command: string,
  key: string,
  ...args: string[]
): string {
  const { namespace } = client;
  // By default, the flag accepts only a namespace that ends with a slash.
  const [scope, fullKey] = namespace.endsWith("/") ? [namespace, key] : ["", namespace + key];
  const flags = namespace === "" ? [] : [`--namespace=${shellQuote(scope)}`];
  return ["quorate", ...flags, command, shellQuotePositional(fullKey), ...args.map(shellQuote)].join(" ");
}

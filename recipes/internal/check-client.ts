import { inspect } from "node:util";
import { Client, InvalidArgumentError } from "../../sdk/index.ts";
import { checkSameVersion } from "../../sdk/internal/same-version.ts";

/**
 * Checks the client that an application passes to a recipe.
 *
 * @throws {InvalidArgumentError} `client` is not a client, as when `connect` was not awaited.
 * @throws {QuorateError} `VERSION_MISMATCH` if another version of the package created it.
 */
export function checkClient(client: Client): void {
  if (!((client as unknown) instanceof Client)) {
    throw new InvalidArgumentError(
      `invalid client: expected a Client from \`connect\`, got ${inspect(client, { depth: 0 })}`,
    );
  }
  checkSameVersion(client, "client");
}

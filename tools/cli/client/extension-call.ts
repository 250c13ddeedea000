// Calls the RPCs that Quorate adds to etcd's API.

import type { RpcMethod } from "../../../sdk/for-recipes.ts";
import { QuorateError } from "../../../sdk/index.ts";
import type { Done } from "../printers/printable.ts";
import { CommandError } from "./command-error.ts";
import type { CommandContext } from "./context.ts";

/**
 * Makes a unary call with the shared client.
 * @param feature The subject of the error message for a server without the RPC, such as "join tokens".
 * @throws CommandError if the server does not have the RPC, as etcd does not.
 */
export async function callExtension<Request, Response extends Done>(
  context: CommandContext,
  feature: string,
  method: RpcMethod<Request, Response>,
  request: Request,
): Promise<Response> {
  try {
    return await context.call(method, request);
  } catch (error) {
    if (!(error instanceof QuorateError) || error.code !== "UNIMPLEMENTED") throw error;
    throw new CommandError(`failed to use ${feature}: the server is not Quorate`);
  }
}

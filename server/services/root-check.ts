// Restricts an HTTP endpoint that has no RPC behind it to the root role.
import { Status } from "nice-grpc-common";
import { type HttpRequest, type HttpResponse, plainText } from "../transport/http/http-handler.ts";
import { type BasicAuth, challenge, isUnknownCaller } from "./basic-auth.ts";
import { clientStatusOf, httpStatusOf } from "./gateway/gateway-status.ts";
import type { HttpCallers } from "./http-callers.ts";

/** Returns the response that rejects a request, or undefined if its caller has the root role or auth is disabled. */
export type RootCheck = (request: HttpRequest) => Promise<HttpResponse | undefined>;

export function createRootCheck(callers: HttpCallers, basicAuth: BasicAuth): RootCheck {
  return async (request) => {
    const authorization = request.headers.get("authorization");
    try {
      await callers.authorize(await basicAuth.resolve(callers.callerOf(request), authorization), "root");
      return undefined;
    } catch (error) {
      const status = clientStatusOf(error, request.signal);
      if (status.code === Status.UNAUTHENTICATED) basicAuth.invalidate(authorization);
      const text = `failed to authorize the request: ${status.details}; log in as a user with the root role\n`;
      return isUnknownCaller(status) ? plainText(401, text, challenge) : plainText(httpStatusOf(status), text);
    }
  };
}

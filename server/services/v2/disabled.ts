// Stands in for the v2 API while it is disabled. Clients report its absence only as "not found" or "no machines".
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { type HttpHandler, pageNotFound, plainText } from "../../transport/http/http-handler.ts";

const remedy = "use the v3 API (in Patroni, the section etcd3 instead of etcd), or start the member with --enable-v2";

/** Responds with 404 like etcd, but adds the remedy to the body. Logs it once, because v2 clients retry forever. */
export function createDisabledV2(logger: StructuredLogger): HttpHandler {
  const response = plainText(404, `404 page not found: the v2 API is disabled; ${remedy}\n`);
  let hasWarned = false;
  return (request) => {
    if (!request.target.startsWith("/v2/")) return pageNotFound;
    if (!hasWarned) {
      hasWarned = true;
      logger.log("warn", "rejected a request because the v2 API is disabled", {
        address: request.connection.peer,
        advice: remedy,
      });
    }
    return response;
  };
}

// Errors of the v2 API. The error codes, messages and HTTP statuses match etcd's.
import { ServerError, Status } from "nice-grpc-common";
import type { HttpResponse } from "../../transport/http/http-handler.ts";
import { isUnknownCaller } from "../grpc/errors.ts";

const errors = {
  100: [404, "Key not found"],
  101: [412, "Compare failed"],
  102: [403, "Not a file"],
  104: [400, "Not a directory"],
  105: [412, "Key already exists"],
  107: [400, "Root is read only"],
  108: [403, "Directory not empty"],
  201: [400, "PrevValue is Required in POST form"],
  202: [400, "The given TTL in POST form is not a number"],
  203: [400, "The given index in POST form is not a number"],
  209: [400, "Invalid field"],
  210: [400, "Invalid POST form"],
  211: [400, "Value provided on refresh"],
  212: [400, "A TTL must be provided on refresh"],
  300: [500, "Raft Internal Error"],
  301: [500, "During Leader Election"],
  401: [400, "The event in requested index is outdated and cleared"],
} as const satisfies { readonly [code: number]: readonly [status: number, message: string] };

export type V2ErrorCode = keyof typeof errors;

export class V2Error extends Error {
  override readonly name = "V2Error";
  readonly code: V2ErrorCode;
  /** The `cause` field of the response: a path, a field name or a failed comparison. */
  readonly reason: string;
  /** The store's index when the error occurred, or 0 if the store was not read. */
  readonly index: bigint;

  constructor(code: V2ErrorCode, reason: string, index = 0n) {
    super(`${errors[code][1]}: ${reason}`);
    this.code = code;
    this.reason = reason;
    this.index = index;
  }

  toResponse(headers: { readonly [name: string]: string }): HttpResponse {
    const [status, message] = errors[this.code];
    const body = { errorCode: this.code, message, cause: this.reason, index: Number(this.index) };
    return {
      status,
      headers: { ...headers, "content-type": "application/json", "x-etcd-index": String(this.index) },
      body: `${JSON.stringify(body)}\n`,
    };
  }
}

/** Converts a ServerError from a v3 service to a V2Error. Returns other errors unchanged. */
export function toV2Error(error: unknown): unknown {
  if (!(error instanceof ServerError)) return error;
  const { code, details } = error;
  return new V2Error(code === Status.UNAVAILABLE && details.endsWith("no leader") ? 301 : 300, details);
}

/** Returns whether `error` is an authentication or authorization failure. */
export function isDenied(error: unknown): error is ServerError {
  return error instanceof ServerError && (error.code === Status.PERMISSION_DENIED || isUnknownCaller(error));
}

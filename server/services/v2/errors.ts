// What goes wrong in the old API, with its numbers, texts and HTTP statuses: clients know them all.
import { ServerError, Status } from "nice-grpc-common";
import type { HttpResponse } from "../../transport/http/http-handler.ts";
import { isUnknownCaller } from "../basic-auth.ts";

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
  /** What it is about: a path, a field, a comparison. */
  readonly reason: string;
  /** Of the store when it went wrong; 0 where the store was not asked. */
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

/** An error of a service below, as this API has it. */
export function toV2Error(error: unknown): unknown {
  if (!(error instanceof ServerError)) return error;
  const { code, details } = error;
  return new V2Error(code === Status.UNAVAILABLE && details.endsWith("no leader") ? 301 : 300, details);
}

/** Whether the caller is not who it should be, or may not do what it asks for. */
export function isDenied(error: unknown): boolean {
  return error instanceof ServerError && (error.code === Status.PERMISSION_DENIED || isUnknownCaller(error));
}

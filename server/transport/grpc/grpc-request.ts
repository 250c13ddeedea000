// Parses the gRPC request headers defined in gRPC's PROTOCOL-HTTP2 specification.
import { headerToken } from "../hpack/header-field.ts";
import type { RequestHead } from "../hpack/request-head.ts";

export interface GrpcRequest {
  /** The parsed `grpc-timeout`, or undefined if the client set no deadline. */
  readonly timeoutMs: number | undefined;
  /** The raw `grpc-timeout` value, if it is malformed. */
  readonly invalidTimeout: string | undefined;
  /** The `grpc-encoding` header, which applies to messages that have the compressed flag set. */
  readonly encoding: string;
  /** The `client-api-version` header that etcd's clients send. */
  readonly clientApiVersion: string | undefined;
  /** The value of {@link ackHeader}, or undefined if it is missing or malformed. */
  readonly ackAfterMs: number | undefined;
}

/**
 * Asks for the response headers after at most this long, in the format of `grpc-timeout`. They then include this header
 * too. Behind an HTTP/2 proxy, only that tells a client whether its call is slow or has reached a hung member.
 */
export const ackHeader = "quorate-ack-after";

/** Matches `application/grpc`, optionally followed by `+format` or `;parameter`. */
export function isGrpcContentType(contentType: string): boolean {
  if (!contentType.startsWith("application/grpc")) return false;
  const next = contentType[16];
  return next === undefined || next === "+" || next === ";";
}

export function grpcRequestOf(head: RequestHead): GrpcRequest {
  let timeoutMs: number | undefined;
  let invalidTimeout: string | undefined;
  let encoding = "identity";
  let clientApiVersion: string | undefined;
  let ackAfterMs: number | undefined;
  for (const { token, name, value } of head.fields) {
    if (token === headerToken.grpcTimeout) {
      timeoutMs = parseTimeoutMs(value);
      if (timeoutMs === undefined) invalidTimeout = value;
    } else if (token === headerToken.grpcEncoding) encoding = value;
    else if (token === headerToken.other && name === "client-api-version") clientApiVersion = value;
    else if (token === headerToken.other && name === ackHeader) ackAfterMs = parseTimeoutMs(value);
  }
  return { timeoutMs, invalidTimeout, encoding, clientApiVersion, ackAfterMs };
}

const unitMs = new Map(Object.entries({ H: 3600_000, M: 60_000, S: 1000, m: 1, u: 1e-3, n: 1e-6 }));

/** Parses a `grpc-timeout` value: up to eight digits followed by a unit. */
function parseTimeoutMs(text: string): number | undefined {
  const unit = unitMs.get(text.charAt(text.length - 1));
  if (unit === undefined || text.length < 2 || text.length > 9) return undefined;
  // A regular expression would take 1% of the CPU time of a get.
  let amount = 0;
  for (let at = 0; at < text.length - 1; at++) {
    const digit = text.charCodeAt(at) - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    amount = amount * 10 + digit;
  }
  return amount * unit;
}

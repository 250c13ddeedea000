// Request validation with zod.
import { z } from "zod";
import { describeIssue } from "../../../lib/text/schema-issue.ts";
import { ApiError } from "./api-error.ts";

/** @throws {ApiError} `INVALID`, naming the first field that does not match `schema`. */
export function validate<T>(schema: z.ZodType<T>, value: unknown): T {
  const result = schema.safeParse(value);
  if (result.success) return result.data;
  throw new ApiError("INVALID", describeIssue(result.error.issues[0]!, "request"));
}

export const nonEmptyString = z.string().min(1, "expected a non-empty string");

export const revisionSchema = z.int().min(0, "expected a non-negative integer");

/** Parses a lease ID in hex, as `quorate lease list` prints it. */
export const leaseIdSchema = z
  .string()
  .regex(/^-?[0-9a-f]{1,16}$/i, "expected a lease ID of up to 16 hex digits")
  .transform((hex) => BigInt.asIntN(64, hex.startsWith("-") ? -BigInt(`0x${hex.slice(1)}`) : BigInt(`0x${hex}`)));

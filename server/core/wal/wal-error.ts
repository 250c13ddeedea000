// WAL failures caused by the disk or the file system.
import { CodedError } from "../../../lib/coded-error.ts";

/**
 * - `corrupt`: durable data no longer matches what was written. Nothing was truncated or served, and the member must
 *   not continue with this WAL.
 * - `io`: a file system operation failed. The state on disk is unknown until recovery, so the process must exit.
 */
export type WalErrorCode = "corrupt" | "io";

export class WalError extends CodedError<WalErrorCode> {
  override readonly name = "WalError";
}

import { QuorateError } from "../errors.ts";
import { packageVersion } from "../version.ts";
import { versionOf } from "./copies.ts";

/**
 * Rejects an object that another version of this package created. Copies call each other's internal members and share
 * state (see copies.ts), and both may change in any release.
 *
 * @param subject What `value` is, such as `"client"`.
 * @throws {QuorateError} `VERSION_MISMATCH`, naming both versions.
 */
export function checkSameVersion(value: unknown, subject: string): void {
  const version = versionOf(value);
  if (version === undefined || version === packageVersion) return;
  throw new QuorateError(
    "VERSION_MISMATCH",
    `failed to use the ${subject}: it was created by quorate-client ${version}, and this code imports quorate-client ` +
      `${packageVersion}; install only one version (see \`npm ls quorate-client\`)`,
  );
}

// CAs that all members are given before they start (--shared-ca-dir), as from a Kubernetes Secret. The members can then
// run the same command, and need neither a founder nor a join token.
import { existsSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import { caHashOf, PkiDir, writePrivateFile } from "./pki-dir.ts";
import { caDirOf, caKeyFileOf, caNames } from "./pki-paths.ts";

const markerOf = (dir: PkiDir): string => join(dir.path, "shared-ca-dir");

/** Returns the directory of which the CAs in `dir` are a copy, if any. */
export const sharedSourceOf = (dir: PkiDir): string | undefined =>
  existsSync(markerOf(dir)) ? readFileSync(markerOf(dir), "utf8") : undefined;

/**
 * Replaces the CAs of `dir` with those in `sourcePath`. Without a source, the CAs of `dir` become its own.
 *
 * @throws Error if the source is unusable, or if `dir` has other CAs that may be the only copy.
 */
export async function copySharedCas(dir: PkiDir, sourcePath: string | undefined): Promise<void> {
  if (sourcePath === undefined) return rmSync(markerOf(dir), { force: true });
  const source = new PkiDir(sourcePath);
  if (!source.canSign) {
    throw new Error(`${caDirOf(sourcePath)} does not contain the CA keys; see \`quorate cert create-ca --help\``);
  }
  const previousSource = sharedSourceOf(dir);
  const authorities = caNames.map((ca) => ({ ca, ...source.authority(ca) }));
  for (const { ca, certificate, key } of authorities) {
    if (!certificate.ca || key.asymmetricKeyDetails?.namedCurve !== "prime256v1")
      throw new Error(`${caKeyFileOf(sourcePath, ca)} is not the ECDSA P-256 key of a CA`);
    if (dir.canSign && previousSource === undefined && !dir.authority(ca).key.equals(key)) {
      throw new Error(
        `it has other CAs than ${sourcePath}. To keep them, copy them there; to replace them, delete ${caDirOf(dir.path)}`,
      );
    }
  }
  const peerHashes = source.trusted("peer").map(caHashOf);
  if (source.trusted("client").some((certificate) => peerHashes.includes(caHashOf(certificate))))
    throw new Error(`the peer and client CAs in ${sourcePath} must differ, or any client could act as a member`);
  const files = source.readCaFiles();
  // A full disk must not keep a member from starting.
  if (dir.canSign && previousSource === sourcePath && isDeepStrictEqual(dir.readCaFiles(), files)) return;
  await writePrivateFile(markerOf(dir), sourcePath);
  await dir.writeCaFiles(files);
}

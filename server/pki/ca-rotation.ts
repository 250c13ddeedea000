// Replaces the CAs of a PKI directory in three steps. Each step must be complete on all members before the next begins
// on any, so that every member trusts the certificates of all others at all times.
import type { X509Certificate } from "node:crypto";
import { keyPem } from "../transport/tls/x509-library.ts";
import { caIdOf } from "./client-certificates.ts";
import type { NeededCertificate } from "./needed-certificates.ts";
import { caHashOf, isNotYetValid, type PkiDir, writePrivateFile } from "./pki-dir.ts";
import { caKeyFileOf, caNames, leafNames } from "./pki-paths.ts";
import { extendAuthority } from "./x509.ts";

export const rotationSteps = ["trust", "sign", "finish"] as const;
export type RotationStep = (typeof rotationSteps)[number];

/**
 * Performs one step towards the CAs in `next`. Idempotent.
 *
 * @throws Error if the previous step is not complete in this directory.
 */
export async function rotateAuthorities(
  dir: PkiDir,
  next: Pick<PkiDir, "authority">,
  step: RotationStep,
  nowMs: number,
): Promise<void> {
  const states = await Promise.all(
    caNames.map(async (ca) => {
      const authority = next.authority(ca);
      const { key } = authority;
      // Sign a CA again if it is not yet valid, as when the machine that created it had a fast clock.
      const certificate = isNotYetValid(authority.certificate, nowMs)
        ? await extendAuthority(authority, nowMs)
        : authority.certificate;
      const trusted = dir.trusted(ca).find((candidate) => caHashOf(candidate) === caHashOf(certificate));
      return { ca, certificate, key, trusted, isSigning: dir.authority(ca).key.equals(key) };
    }),
  );
  if (step === "sign" && states.some(({ trusted }) => trusted === undefined)) {
    throw new Error("the new CAs are not trusted yet; run the step `trust` on every member first");
  }
  if (step === "finish" && states.some(({ isSigning }) => !isSigning)) {
    throw new Error("the old CAs still sign; run the step `sign` on every member first");
  }
  // A directory of shared CAs has no leaves, and a member issues a missing one with the current CA.
  const leaves = leafNames.filter((leaf) => dir.leaf(leaf) !== undefined);
  if (step === "finish" && !leaves.every((leaf) => dir.isSignedByCurrentCa(leaf))) {
    throw new Error("the member has not replaced its certificates yet; if it is running, retry in a minute");
  }
  for (const { ca, certificate, key, trusted } of states) {
    const isUsable = trusted !== undefined && !isNotYetValid(trusted, nowMs);
    if (step !== "finish" && !isUsable) {
      const others = dir.trusted(ca).filter((other) => !other.checkPrivateKey(key));
      await dir.writeTrusted(ca, [...others, certificate]);
    }
    if (step === "sign") await writePrivateFile(caKeyFileOf(dir.path, ca), keyPem(key));
    if (step === "finish") await dir.writeTrusted(ca, [isUsable ? trusted : certificate]);
  }
}

export interface RotationState {
  /** The last step that has taken effect. It stays `finish` until the member has restarted. */
  readonly step: RotationStep | "none";
  /** The client CA that the rotation leads to, or the only one. */
  readonly newestCa: X509Certificate;
}

/**
 * @param isRotating Whether the member trusts, or since its start has trusted, another CA than the signing one.
 * @throws Error if the directory has no usable CAs.
 */
export function rotationStateOf(dir: PkiDir, isRotating: boolean): RotationState {
  const signing = caHashOf(dir.authority("client").certificate);
  const trusted = dir.trusted("client");
  const newestCa = trusted.at(-1)!;
  if (!isRotating) return { step: "none", newestCa: dir.authority("client").certificate };
  if (trusted.every((certificate) => caHashOf(certificate) === signing)) return { step: "finish", newestCa };
  const isSigning =
    caHashOf(newestCa) === signing && dir.isSignedByCurrentCa("peer") && dir.isSignedByCurrentCa("server");
  return { step: isSigning ? "sign" : "trust", newestCa };
}

/**
 * Returns a function that tells what a client lacks: `trust` in the new CA, which it needs from the step `sign` on, or only
 * a `certificate` from it, which it needs from the step `finish` on.
 */
export function missingForNewCa({ step, newestCa }: RotationState) {
  const newId = caIdOf(newestCa);
  return ({ caIds, sample }: NeededCertificate): "trust" | "certificate" | undefined => {
    if (caIds !== undefined) return caIds[0] === newId ? undefined : caIds.includes(newId) ? "certificate" : "trust";
    if (sample !== undefined) return sample.checkIssued(newestCa) ? undefined : "trust";
    // An earlier build recorded it, and so before any rotation that is in progress.
    return step === "none" ? undefined : "trust";
  };
}

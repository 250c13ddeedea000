// The recovery key, with which snapshots can contain the CAs. The CAs are encrypted once, by the command that prints the
// key. The cluster stores only the result, so no member can decrypt it, or encrypt anything else to that key.
import { randomBytes } from "node:crypto";
import { type CaFiles, caHashOf, type PkiDir } from "./pki-dir.ts";
import { caNames } from "./pki-paths.ts";

/** The JSON value of the cluster setting `recoverySetting`. */
interface SealedCas {
  /** The public part of the recovery key. */
  readonly id: string;
  /** See {@link caHashesOf}. */
  readonly caHashes: string;
  /** {@link CaFiles} as a JWE. */
  readonly jwe: string;
}

/** Identifies the signing CAs of a directory. */
const caHashesOf = (dir: PkiDir): string => caNames.map((ca) => caHashOf(dir.authority(ca).certificate)).join();

function parseSealed(text: string | undefined): SealedCas | undefined {
  try {
    const { id, caHashes, jwe } = JSON.parse(text ?? "");
    return /^[0-9a-f]{8}$/.test(id) && typeof jwe === "string" ? { id: `${id}`, caHashes, jwe } : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the ID of the key that opens `sealed`, or undefined unless it contains the current CAs of `dir`. */
export function recoveryKeyIdOf(sealed: string | undefined, dir: PkiDir): string | undefined {
  const parsed = parseSealed(sealed);
  return dir.hasUsableKeys && parsed?.caHashes === caHashesOf(dir) ? parsed.id : undefined;
}

/** Encrypts the CAs of `dir` to a new key, which has the form `qrk1.<ID>.<secret>`. */
export async function sealCas(dir: PkiDir): Promise<{ readonly key: string; readonly sealed: string }> {
  const { CompactEncrypt } = await import("jose/jwe/compact/encrypt");
  const [id, secret] = [randomBytes(4).toString("hex"), randomBytes(32)];
  const jwe = await new CompactEncrypt(Buffer.from(JSON.stringify(dir.readCaFiles())))
    .setProtectedHeader({ alg: "dir", enc: "A256GCM" })
    .encrypt(secret);
  const sealed: SealedCas = { id, caHashes: caHashesOf(dir), jwe };
  return { key: `qrk1.${id}.${secret.toString("hex")}`, sealed: JSON.stringify(sealed) };
}

/** @throws Error, which does not contain the key, if it is malformed or does not open `sealed`. */
export async function openCas(sealed: string | undefined, key: string): Promise<CaFiles> {
  // The text may be the saved output of the command that printed the key.
  const [, id, secret] = /\bqrk1\.([0-9a-f]{8})\.([0-9a-f]{64})\b/.exec(key) ?? [];
  if (secret === undefined) throw new Error("the recovery key is malformed; expected qrk1.<8 digits>.<64 digits>");
  const parsed = parseSealed(sealed);
  if (parsed === undefined) {
    throw new Error("the snapshot does not contain them; restore it without a recovery key, and copy the CAs by hand");
  }
  if (parsed.id !== id) throw new Error(`the snapshot needs the recovery key qrk1.${parsed.id}, not qrk1.${id}`);
  const { compactDecrypt } = await import("jose/jwe/compact/decrypt");
  const algorithms = { keyManagementAlgorithms: ["dir"], contentEncryptionAlgorithms: ["A256GCM"] };
  const { plaintext } = await compactDecrypt(parsed.jwe, Buffer.from(secret, "hex"), algorithms).catch((cause) => {
    throw new Error("the recovery key is mistyped, or the snapshot was altered", { cause });
  });
  return JSON.parse(Buffer.from(plaintext).toString());
}

// Decides whether a member with managed certificates may create CAs. A member that has lost them must not silently get new ones.
import { existsSync } from "node:fs";
import { join } from "node:path";
import { dataFiles } from "../lib/data-files.ts";
import { caDirOf } from "./pki-paths.ts";
import type { SidecarUser } from "./sidecar-user.ts";

/** See `pki` in the member's configuration. */
export interface PkiSettings {
  readonly dir: string;
  readonly isInit: boolean;
  readonly sharedCaDir?: string;
  readonly extraHosts?: readonly string[];
  readonly sidecarUser?: SidecarUser;
}

/** The data directory as the member has found it. */
export interface DataDirState {
  readonly path: string;
  /** Whether it has a member's identity, which a restore writes too. */
  readonly hasData: boolean;
  /** Whether a member has run on it. */
  readonly hasRun: boolean;
  /** Whether it has the file `requires-tls`. */
  readonly requiresTls: boolean;
  readonly readMembers: () => Promise<readonly { readonly peerUrls: readonly string[] }[]>;
}

/** The member cannot start with its certificates. The message gives the remedy. */
export class PkiSetupError extends Error {
  override readonly name = "PkiSetupError";
}

export interface CaPlan {
  readonly createsCas: boolean;
  /** Whether a member that has run without TLS gets its first certificates. */
  readonly securesExistingData: boolean;
}

/**
 * `init` creates missing CAs for a member that has never run, or has run alone and without TLS. It does not if a peer
 * URL is https, as with managed certificates: peers and clients may then still trust the CAs that were lost.
 *
 * @throws PkiSetupError if the member has plaintext peers, which could no longer reach it, or if a restore has kept
 *   its CAs in another directory.
 */
export async function planCas(settings: PkiSettings, data: DataDirState): Promise<CaPlan> {
  const unchanged = { createsCas: false, securesExistingData: false };
  const providesCas = settings.isInit || settings.sharedCaDir !== undefined;
  if (!providesCas || existsSync(caDirOf(settings.dir))) return unchanged;
  if (!data.hasRun && data.requiresTls && settings.sharedCaDir === undefined) {
    throw new PkiSetupError(
      `failed to find the CAs of ${data.path}: ${caDirOf(settings.dir)} does not exist. Set --pki-dir to the directory ` +
        "that the restore or the previous start used; to create new CAs, which no existing client trusts, delete " +
        join(data.path, dataFiles.member.name, dataFiles.requiresTls.name),
    );
  }
  if (!data.hasRun) return { createsCas: settings.isInit, securesExistingData: false };
  if (!data.hasData) return unchanged;
  const members = await data.readMembers();
  if (members.some(({ peerUrls }) => peerUrls.some((url) => url.startsWith("https:")))) return unchanged;
  if (members.length === 1) return { createsCas: settings.isInit, securesExistingData: true };
  throw new PkiSetupError(
    `failed to secure the member in ${data.path}: it belongs to a plaintext cluster of ${members.length} ` +
      "members. Start it without `init`, remove the others with `quorate member remove`, and run `init` again; then " +
      "add them with empty data directories and the printed join command",
  );
}

// Where a restored member keeps its certificates.
import { resolve } from "node:path";
import type { CommandContext } from "../client/context.ts";
import { defaultDataDir, defaultPkiDir } from "../install/unit.ts";

export const isInstalledDir = (dataDir: string): boolean => resolve(dataDir) === defaultDataDir;
export const pkiDirBeside = (dataDir: string): string =>
  isInstalledDir(dataDir) ? defaultPkiDir : `${resolve(dataDir)}.pki`;
/** It ignores the variable, which names the directory of a running member, for client commands. */
export const memberPkiDirOf = ({ flags }: CommandContext, dataDir: string): string =>
  flags.isGiven("pki-dir") ? resolve(flags.string("pki-dir")) : pkiDirBeside(dataDir);

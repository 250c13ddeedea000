// The layout of a PKI directory (--pki-dir). Separate from pki-dir.ts, because every client command loads it.
import { join } from "node:path";

export type CaName = "peer" | "client";
export const caNames: readonly CaName[] = ["peer", "client"];

/**
 * `peer` and `server` are the certificates of the peer and client ports, and `root` is the root user's. `discovery` exists
 * only while the member runs that sidecar.
 */
export type LeafName = "peer" | "server" | "root" | "discovery";
export const leafNames: readonly LeafName[] = ["peer", "server", "root", "discovery"];

/** The only part of the directory that cannot be recreated. */
export const caDirOf = (dir: string): string => join(dir, "ca");
/** The trusted CA certificates: one, or two during a rotation. */
export const caFileOf = (dir: string, ca: CaName): string => join(caDirOf(dir), `${ca}-ca.pem`);
export const caKeyFileOf = (dir: string, ca: CaName): string => join(caDirOf(dir), `${ca}-ca-key.pem`);
/** A certificate and its key share a file, so that one rename replaces both. */
export const leafFileOf = (dir: string, leaf: LeafName): string => join(dir, `${leaf}.pem`);
/** The client URLs of the cluster for the CLI, one per line, starting with this member's. */
export const endpointsFileOf = (dir: string): string => join(dir, "endpoints");

// The names, addresses and data directories of members, and the flags that set them in Quorate and etcd.
import { join } from "node:path";
import { freePorts } from "./free-ports.ts";

export interface MemberUrls {
  readonly clientUrl: string;
  readonly peerUrl: string;
}

/** The name and addresses of a member of a new cluster. */
export interface MemberPlan extends MemberUrls {
  readonly name: string;
  readonly initialCluster: string;
}

/** A member with a fixed data directory, which a test can start several times with different builds or settings. */
export interface MemberSpec extends MemberPlan {
  readonly dataDir: string;
}

interface MemberSettings extends MemberUrls {
  readonly dataDir: string;
  readonly name?: string;
  readonly initialCluster?: string;
  /** For a member behind a proxy. Default: `clientUrl`, which it advertises. */
  readonly listenClientUrl?: string;
  /** For a member behind a proxy. Default: `peerUrl`, which it advertises. */
  readonly listenPeerUrl?: string;
}

/** Returns URLs with free loopback ports. */
export async function freeUrls(scheme: "http" | "https" = "http"): Promise<MemberUrls> {
  const [clientPort, peerPort] = await freePorts(2);
  return { clientUrl: `${scheme}://127.0.0.1:${clientPort}`, peerUrl: `${scheme}://127.0.0.1:${peerPort}` };
}

/** Returns m1, m2 and so on. */
export const memberNames = (count: number): string[] => Array.from({ length: count }, (_, index) => `m${index + 1}`);

/** The members of one cluster, with free loopback ports. */
export async function planCluster(names: readonly string[]): Promise<MemberPlan[]> {
  const urls = (await freePorts(2 * names.length)).map((port) => `http://127.0.0.1:${port}`);
  const members = names.map((name, i) => ({ name, clientUrl: urls[2 * i]!, peerUrl: urls[2 * i + 1]! }));
  const initialCluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join();
  return members.map((member) => ({ ...member, initialCluster }));
}

/** Members m1, m2, ... of one cluster, with free loopback ports and data directories below `dir`. */
export async function planMembers(dir: string, count: number): Promise<[MemberSpec, ...MemberSpec[]]> {
  const members = await planCluster(memberNames(count));
  return members.map((member) => ({ ...member, dataDir: join(dir, member.name) })) as [MemberSpec, ...MemberSpec[]];
}

/** Returns the flags that `snapshot restore` shares with the member that starts on its result. */
export function identityFlags({ name, dataDir, peerUrl, initialCluster }: MemberSettings): string[] {
  const flags = [`--data-dir=${dataDir}`, `--initial-advertise-peer-urls=${peerUrl}`];
  if (name !== undefined) flags.push(`--name=${name}`);
  if (initialCluster !== undefined) flags.push(`--initial-cluster=${initialCluster}`);
  return flags;
}

/** Returns the flags that start a member. */
export function memberFlags(member: MemberSettings): string[] {
  return [
    ...identityFlags(member),
    `--advertise-client-urls=${member.clientUrl}`,
    `--listen-client-urls=${member.listenClientUrl ?? member.clientUrl}`,
    `--listen-peer-urls=${member.listenPeerUrl ?? member.peerUrl}`,
  ];
}

/**
 * Turns the default backups off, unless `flags` configure backups. They add entries to the log at times that a test does not
 * control, and a thread to each start.
 */
export const withoutBackups = (flags: readonly string[] = []): readonly string[] =>
  flags.some((flag) => /^--(backup-|max-backups)/.test(flag)) ? flags : [...flags, "--backup-location=none"];

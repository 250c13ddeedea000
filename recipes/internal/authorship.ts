// Who made a change. A record holds the user that its writer has stated, and the server's own record overrides that.

import { readRevisionMetadata } from "../../sdk/for-recipes.ts";
import type { Client } from "../../sdk/index.ts";

/** The cluster's user who made a change. */
export interface Authorship {
  /** The user of the password, JWT or client certificate; absent if there was none. */
  readonly user?: string | undefined;
  /**
   * `true` if `user` is from the server's record of the write. Otherwise the writer has only stated it: on etcd, while auth
   * is disabled, and once that revision is compacted.
   */
  readonly isUserVerified?: true | undefined;
}

/** Reads the field `user` of a record. A record cannot vouch for itself, so nothing in it is verified. */
export const statedUser = (user: unknown): Authorship => (typeof user === "string" ? { user } : {});

/** Returns a function that gives what the server has recorded about the write at one of these revisions, or else `{}`. */
export async function readVerifiedUsers(
  client: Client,
  writes: readonly { readonly key: string; readonly revision: bigint }[],
  signal: AbortSignal,
): Promise<(revision: bigint | undefined) => Authorship> {
  const found = await readRevisionMetadata(client.raw, writes, signal);
  const users = new Map<bigint | undefined, string>(found.map(({ revision, user }) => [revision, user]));
  return (revision) => (users.get(revision) ? { user: users.get(revision), isUserVerified: true } : {});
}

/** Returns text such as `ci`, `ci as Ann` or `ci (stated)`. The writer chooses `name`, so that never stands for a verified user. */
export function describeAuthor({ user, isUserVerified }: Authorship, name: string): string {
  const alias = user === undefined || user === name ? "" : ` as ${name}`;
  return `${user ?? name}${isUserVerified ? "" : " (stated)"}${alias}`;
}

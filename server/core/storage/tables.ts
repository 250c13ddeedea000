// The tables of the store and their key formats. Value formats are defined by the modules that own the tables.

/**
 * - `meta`: name -> value; see state/meta.ts.
 * - `current`: user key (up to 900 bytes) -> metadata of its latest version. One row per live key.
 * - `events`: main revision (6 bytes), sub revision (4 bytes) -> the event, including the value.
 * - `history`: escaped user key, superseding revision (6 bytes) -> metadata of the superseded version.
 * - `longCurrent`, `longHistory`: like `current` and `history`, for keys over 900 bytes. Table keys start with a prefix
 *   ID (6 bytes).
 * - `prefixes`: parent prefix ID (6 bytes), key segment (900 bytes) -> prefix ID.
 * - `prefixParents`: prefix ID (6 bytes) -> its key in `prefixes`.
 * - `leases`: lease ID (8 bytes) -> granted and remaining TTL.
 * - `leaseKeys`: lease ID (8 bytes), prefix ID (6 bytes), rest of the user key -> checksum.
 * - `members`: member ID (8 bytes) -> checksum, MemberRecord.
 * - `removedMembers`: member ID (8 bytes) -> checksum. These IDs are never reused.
 * - `alarms`: member ID (8 bytes), type (1 byte) -> checksum.
 * - `authUsers`: user name -> checksum, authpb.User.
 * - `authRoles`: role name -> checksum, authpb.Role.
 */
export const tableNames = [
  "meta",
  "current",
  "events",
  "history",
  "longCurrent",
  "longHistory",
  "prefixes",
  "prefixParents",
  "leases",
  "leaseKeys",
  "members",
  "removedMembers",
  "alarms",
  "authUsers",
  "authRoles",
] as const;

export type TableName = (typeof tableNames)[number];

/** Maximum size of a table key in bytes: the limit of lmdb-js at the default page size. */
export const maxTableKeyBytes = 1978;

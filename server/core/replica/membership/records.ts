// The cluster settings in which automatic membership keeps its state, so that a new leader continues where the last
// one stopped.
import { systemUser } from "../../state/auth/auth-command.ts";
import type { SettingsTable } from "../../state/cluster/settings-table.ts";
import type { SettingCommand } from "../../state/command.ts";
import type { Replica } from "../replica.ts";

/** The number of voters below which no member is removed automatically. */
export const sizeSetting = "membership/size";
/** Marks a learner that is promoted automatically. Followed by the member ID. */
export const joinerPrefix = "membership/joiner/";
/** The digest of a member's rejoin credential. Followed by the member ID. */
export const credentialPrefix = "membership/credential/";
/** The latest repairs that were granted, oldest first, as JSON. */
export const repairsSetting = "membership/repairs";

export interface Repair {
  /** The ID of the corrupt member, in hexadecimal. Its replacement has another. */
  readonly memberId: string;
  readonly name: string;
  /** The Unix time of the grant, in milliseconds. */
  readonly atMs: number;
}

export const repairsOf = (settings: SettingsTable): Repair[] => JSON.parse(settings.get(repairsSetting) ?? "[]");

export const joinerSetting = (id: bigint): string => joinerPrefix + id.toString(16);
export const credentialSetting = (id: bigint): string => credentialPrefix + id.toString(16);
export const memberIdOfSetting = (name: string): bigint => BigInt(`0x${name.slice(name.lastIndexOf("/") + 1)}`);

export function configuredSize(settings: SettingsTable): number | undefined {
  const value = settings.get(sizeSetting);
  return value === undefined ? undefined : Number(value);
}

/**
 * Sets or deletes a setting, unless it already has that value.
 *
 * @throws ReplicaError StateError
 */
export async function putSetting(replica: Replica, change: Omit<SettingCommand, "kind">): Promise<void> {
  if (replica.machine.settings.get(change.name) === change.value) return;
  const { result } = await replica.proposeInternal({ kind: "setting", ...change }, systemUser);
  if (result.kind === "rejected") throw result.error;
}

/** Raises the configured size to at least `size`. Does nothing if an operator changes it at the same time. */
export async function raiseSize(replica: Replica, size: number): Promise<void> {
  const { settings } = replica.machine;
  if (size <= (configuredSize(settings) ?? 0)) return;
  await putSetting(replica, { name: sizeSetting, value: String(size), expected: { value: settings.get(sizeSetting) } });
}

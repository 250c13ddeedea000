// Cluster settings: small replicated records outside the key space, such as rate limits and join tokens. They have no
// revision and are not part of HashKV. Backups contain them, except for those listed in backup/snapshot-extensions.ts.

import { type ByteString, byteStringFrom, endOfPrefix } from "../../../../lib/bytes/byte-string.ts";
import type { Backend } from "../../storage/backend.ts";
import { decodeCheckedRow, encodeCheckedRow } from "../checked-row.ts";
import type { SettingCommand } from "../command.ts";
import { StateError } from "../errors.ts";
import type { MetaReader } from "../meta.ts";

/** Settings share the `meta` table, so that they need no new storage schema. */
const rowPrefix = "setting/";
/** The CAs, encrypted to the recovery key (pki/recovery.ts). */
export const recoverySetting = "pki/recovery";
const maxSettings = 10_000;
/** Keeps a row's key within LMDB's limit. */
const maxNameBytes = 1024;
const maxValueBytes = 8 * 1024;

/**
 * Reads and verifies all settings.
 * @throws CorruptRecordError
 */
export function readSettings(backend: Backend): Map<string, string> {
  const settings = new Map<string, string>();
  for (const { key, value } of backend.scan("meta", rowPrefix, endOfPrefix(rowPrefix))) {
    settings.set(...decodeSettingRow(key, value));
  }
  return settings;
}

/** Whether a row of the `meta` table is a setting. */
export const isSettingRow = (key: ByteString): boolean => key.startsWith(rowPrefix);

/** @throws CorruptRecordError */
export function decodeSettingRow(key: ByteString, row: Uint8Array): [name: string, value: string] {
  const name = Buffer.from(key.slice(rowPrefix.length), "latin1").toString();
  return [name, Buffer.from(decodeCheckedRow("meta", key, row)).toString()];
}

/** Reads one setting, whose name is ASCII. @throws CorruptRecordError */
export function readSetting(meta: MetaReader, name: string): string | undefined {
  const row = meta.get("meta", rowPrefix + name);
  return row && Buffer.from(decodeCheckedRow("meta", rowPrefix + name, row)).toString();
}

export class SettingsTable {
  readonly #backend: Backend;
  #settings: Map<string, string>;
  /** Increases with every change, so that derived caches can be invalidated. It differs between members. */
  changeCount = 0;
  /**
   * Called with the name of each changed setting, and with `undefined` after a snapshot. A listener runs while a command
   * is applied, so it may only schedule work.
   */
  readonly listeners = new Set<(name: string | undefined) => void>();

  constructor(backend: Backend) {
    this.#backend = backend;
    this.#settings = readSettings(backend);
  }

  /** Loads the settings after a snapshot is installed. */
  reload(): void {
    this.#settings = readSettings(this.#backend);
    this.#onChange(undefined);
  }

  get(name: string): string | undefined {
    return this.#settings.get(name);
  }

  /** Returns the settings whose name starts with `prefix`, ordered by name. */
  list(prefix: string): [name: string, value: string][] {
    return [...this.#settings].filter(([name]) => name.startsWith(prefix)).sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /**
   * Sets or deletes a setting. Returns false if it does not have the expected value.
   * @throws StateError `settings-too-large`
   */
  apply({ name, value, expected }: SettingCommand): boolean {
    if (expected !== undefined && expected.value !== this.#settings.get(name)) return false;
    const key = rowPrefix + byteStringFrom(Buffer.from(name));
    if (value === undefined) {
      if (this.#settings.delete(name)) this.#backend.remove("meta", key);
    } else {
      const bytes = Buffer.from(value);
      const isFull = this.#settings.size >= maxSettings && !this.#settings.has(name);
      if (isFull || Buffer.byteLength(name) > maxNameBytes || bytes.length > maxValueBytes)
        throw new StateError("settings-too-large");
      this.#settings.set(name, value);
      this.#backend.set("meta", key, encodeCheckedRow(key, bytes));
    }
    this.#onChange(name);
    return true;
  }

  #onChange(name: string | undefined): void {
    this.changeCount++;
    for (const listener of this.listeners) listener(name);
  }
}

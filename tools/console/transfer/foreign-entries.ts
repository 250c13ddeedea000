// Reads the output of `consul kv export`, of Consul's `GET /v1/kv/PREFIX?recurse`, and of `etcdctl get -w json`.

import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { fieldsOf } from "../../../lib/text/json-fields.ts";
import { base64Field, type Entry, InvalidFileError, knownFields, readAt, textField } from "./entry.ts";

export interface ForeignEntries {
  readonly entries: readonly Entry[];
  /** The number of Consul's entries with flags, which a key cannot store. */
  readonly flagged?: number;
}

function mapEntries(list: unknown, toEntry: (item: unknown) => Entry): readonly Entry[] {
  if (!Array.isArray(list)) throw new InvalidFileError("expected a JSON array of entries");
  return list.map((item, index) => readAt(`entry ${index + 1}`, () => toEntry(item)));
}

type ConsulEntry = Entry & { readonly flags: unknown };

function readExported(item: unknown): ConsulEntry {
  // Consul Enterprise adds the last two.
  const fields = knownFields(item, ["key", "flags", "value", "namespace", "partition"]);
  const key = byteStringFrom(textField(fields, "key"));
  return { key, value: base64Field(fields, "value"), isLeased: false, flags: fields["flags"] };
}

const listedFields = [
  "Key",
  "Flags",
  "Value",
  "Session",
  "LockIndex",
  "CreateIndex",
  "ModifyIndex",
  "Namespace",
  "Partition",
];

/** In the HTTP API, an empty value is `null`, and a key with a session is a lock. */
function readListed(item: unknown): ConsulEntry {
  const fields = knownFields(item, listedFields);
  return {
    key: byteStringFrom(textField(fields, "Key")),
    value: fields["Value"] === null ? new Uint8Array() : base64Field(fields, "Value"),
    isLeased: Boolean(fields["Session"]),
    flags: fields["Flags"],
  };
}

export function readConsulEntries(document: unknown): ForeignEntries {
  let flagged = 0;
  const entries = mapEntries(document, (item) => {
    const { flags, ...entry } = "Key" in fieldsOf(item) ? readListed(item) : readExported(item);
    if ((flags ?? 0) !== 0) flagged++;
    return entry;
  });
  return { entries, flagged };
}

/** etcdctl omits each field that is empty or zero. */
export function readEtcdctlEntries(document: unknown): ForeignEntries {
  const { kvs = [], more, count } = knownFields(document, ["header", "kvs", "more", "count"]);
  const entries = mapEntries(kvs, (item) => {
    const fields = knownFields(item, ["key", "value", "lease", "version", "create_revision", "mod_revision"]);
    return {
      key: byteStringFrom(base64Field(fields, "key")),
      value: "value" in fields ? base64Field(fields, "value") : new Uint8Array(),
      isLeased: Number(fields["lease"] ?? 0) !== 0,
    };
  });
  // `count` also includes the keys that a filter on revisions has removed.
  if (more === true || (entries.length === 0 && count !== undefined))
    throw new InvalidFileError("it has only some of the keys; run `etcdctl get` without --limit and --count-only");
  // Such a file would empty every key.
  if (entries.length > 0 && (kvs as unknown[]).every((item) => !("value" in fieldsOf(item))))
    throw new InvalidFileError(
      'it has no values; run `etcdctl get` without --keys-only, or add "value":"" to an entry if all are empty',
    );
  return { entries };
}

// URLs of the keys page.
import type { KeyId } from "../../../shared/keys.ts";

const to = (name: string, id: KeyId): string => `/keys?${new URLSearchParams({ [name]: id })}`;

export const toKey = (id: KeyId): string => to("key", id);
export const toPrefix = (id: KeyId): string => (id === "" ? "/keys" : to("prefix", id));

/** Returns the parent prefix of a key. Binary keys are assigned to the root. */
export const prefixOf = (id: KeyId): KeyId => (id.startsWith("base64url:") ? "" : id.slice(0, id.lastIndexOf("/") + 1));

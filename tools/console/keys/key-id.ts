// Keys are arbitrary bytes, but the API is JSON. A key ID is a lossless string encoding; a key name is for display
// only.

import { isUtf8 } from "node:buffer";
import { asBuffer, type ByteString, byteStringFrom, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { fromBytes } from "../../../lib/text/lossless-utf8.ts";
import type { KeyId, NamedKey } from "../shared/keys.ts";

const base64Prefix = "base64url:";

export const textToKey = (text: string): ByteString => byteStringFrom(Buffer.from(text, "utf8"));

export function keyId(key: ByteString): KeyId {
  const bytes = asBuffer(bytesOf(key));
  return isUtf8(bytes) && !key.startsWith(base64Prefix) ? bytes.toString() : base64Prefix + bytes.toString("base64url");
}

/** Decodes a key ID received from the UI. */
export function keyOf(id: KeyId): ByteString {
  if (!id.startsWith(base64Prefix)) return textToKey(id);
  return byteStringFrom(Buffer.from(id.slice(base64Prefix.length), "base64url"));
}

/** Control, invisible and bidirectional override characters, which could make one key look like another. */
const invisible = /[\p{Cc}\p{Zl}\p{Zp}\u00ad\u061c\u200b-\u200f\u202a-\u202e\u2060-\u2069\ufeff]/gu;
const rawByte = /[\udc80-\udcff]/gu;
const escapeByte = (surrogate: string): string => `\\x${(surrogate.charCodeAt(0) - 0xdc00).toString(16)}`;
const shortForms: { readonly [character: string]: string } = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

const escapeCharacter = (character: string): string =>
  shortForms[character] ?? `\\u{${character.codePointAt(0)!.toString(16)}}`;

export function keyName(key: ByteString): string {
  return fromBytes(asBuffer(bytesOf(key)))
    .replace(invisible, escapeCharacter)
    .replace(rawByte, escapeByte);
}

export const named = (key: ByteString): NamedKey => ({ id: keyId(key), name: keyName(key) });

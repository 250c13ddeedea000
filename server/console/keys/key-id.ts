// Keys are arbitrary bytes, but the API is JSON. A key ID is a lossless string encoding; a key name is for display
// only.
import { type ByteString, byteStringFrom, bytesOf } from "../../lib/byte-string.ts";
import type { KeyId, NamedKey } from "../shared/keys.ts";

const base64Prefix = "base64url:";
const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const loose = new TextDecoder("utf-8", { ignoreBOM: true });

export const textToKey = (text: string): ByteString => byteStringFrom(Buffer.from(text, "utf8"));

export function keyId(key: ByteString): KeyId {
  const bytes = bytesOf(key);
  try {
    const text = strict.decode(bytes);
    if (!text.startsWith(base64Prefix)) return text;
  } catch {
    // Not valid UTF-8.
  }
  return base64Prefix + Buffer.from(bytes).toString("base64url");
}

/** Decodes a key ID received from the UI. */
export function keyOf(id: KeyId): ByteString {
  if (!id.startsWith(base64Prefix)) return textToKey(id);
  return byteStringFrom(Buffer.from(id.slice(base64Prefix.length), "base64url"));
}

/** Control, invisible and bidirectional override characters, which could make one key look like another. */
const invisible = /[\p{Cc}\p{Zl}\p{Zp}\u00ad\u061c\u200b-\u200f\u202a-\u202e\u2060-\u2069\ufeff]/gu;
const shortForms: { readonly [character: string]: string } = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

const escapeCharacter = (character: string): string =>
  shortForms[character] ?? `\\u{${character.codePointAt(0)!.toString(16)}}`;

export function keyName(key: ByteString): string {
  const bytes = bytesOf(key);
  const text = loose.decode(bytes);
  const known = text.includes("\ufffd") ? decodeWithEscapes(bytes) : text;
  return known.replace(invisible, escapeCharacter);
}

/** Decodes UTF-8 and escapes invalid bytes as `\xNN`. */
function decodeWithEscapes(bytes: Uint8Array): string {
  let text = "";
  for (let at = 0; at < bytes.length; ) {
    const length = characterLength(bytes[at]!);
    try {
      text += strict.decode(bytes.subarray(at, at + length));
      at += length;
    } catch {
      text += `\\x${bytes[at]!.toString(16).padStart(2, "0")}`;
      at += 1;
    }
  }
  return text;
}

const characterLength = (first: number): number => (first < 0xc0 ? 1 : first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4);

export const named = (key: ByteString): NamedKey => ({ id: keyId(key), name: keyName(key) });

// Turns the bytes of a file into text. Every reader of what people save goes through here.
import { isUtf8 } from "node:buffer";
import { legacyHookDecode } from "@exodus/bytes/encoding-lite.js";

/** Decodes UTF-8, or the encoding that a byte order mark names, and removes that mark. Invalid bytes become U+FFFD. */
export const decodeLossily = (bytes: Uint8Array): string => legacyHookDecode(bytes);

/** Like {@link decodeLossily}, but returns `undefined` if a byte had to be replaced. */
export function decodeText(bytes: Uint8Array): string | undefined {
  const text = decodeLossily(bytes);
  return text.includes("\uFFFD") && !isUtf8(bytes) ? undefined : text;
}

const notText = (): TypeError =>
  new TypeError("it is not UTF-8 text; save text as UTF-8, and encode binary data with base64");

/**
 * Returns the text of a file.
 *
 * @throws TypeError if it is not text. The caller adds the name of the file to the message.
 */
export function decodeFile(bytes: Uint8Array): string {
  const text = decodeText(bytes);
  // UTF-16 without a byte order mark is usually valid UTF-8, with a NUL beside each letter.
  if (text !== undefined && !text.includes("\0")) return text;
  throw notText();
}

/** Like {@link decodeFile}, for a value that is stored byte for byte. It keeps a byte order mark, and refuses UTF-16. */
export function decodeExactly(bytes: Uint8Array): string {
  if (isUtf8(bytes)) return Buffer.from(bytes).toString();
  throw notText();
}

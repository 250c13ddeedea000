// A DER (ITU-T X.690) encoder for test certificates. It is independent of the parsers under test.

export const derTag = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  objectId: 0x06,
  utf8String: 0x0c,
  printableString: 0x13,
  t61String: 0x14,
  universalString: 0x1c,
  bmpString: 0x1e,
  sequence: 0x30,
  set: 0x31,
  utcTime: 0x17,
  generalizedTime: 0x18,
} as const;

/** Returns the tag of a context-specific value. */
export const contextTag = (number: number, isConstructed: boolean): number =>
  0x80 | (isConstructed ? 0x20 : 0) | number;

export function derValue(tag: number, ...contents: readonly Uint8Array[]): Buffer {
  const content = Buffer.concat(contents);
  return Buffer.concat([Buffer.from([tag]), derLength(content.length), content]);
}

export const derSequence = (...values: readonly Uint8Array[]): Buffer => derValue(derTag.sequence, ...values);

/** A non-negative integer from its big-endian bytes. */
export function derInteger(magnitude: Uint8Array): Buffer {
  let from = 0;
  while (from < magnitude.length - 1 && magnitude[from] === 0) from += 1;
  const digits = magnitude.subarray(from);
  // A leading bit of one would make it negative.
  return derValue(derTag.integer, Buffer.from((digits[0] ?? 0) >= 0x80 ? [0] : []), digits);
}

/** Encodes an OID given in dotted notation. */
export function derObjectId(dotted: string): Buffer {
  const arcs = dotted.split(".").map(Number);
  const bytes: number[] = [arcs[0]! * 40 + arcs[1]!];
  for (const arc of arcs.slice(2)) {
    const digits = [arc & 0x7f];
    for (let rest = arc >>> 7; rest > 0; rest >>>= 7) digits.unshift((rest & 0x7f) | 0x80);
    bytes.push(...digits);
  }
  return derValue(derTag.objectId, Buffer.from(bytes));
}

export const derBoolean = (value: boolean): Buffer => derValue(derTag.boolean, Buffer.from([value ? 0xff : 0]));

/** A bit string of whole octets, or with `unusedBits` at its end. */
export const derBitString = (bytes: Uint8Array, unusedBits = 0): Buffer =>
  derValue(derTag.bitString, Buffer.from([unusedBits]), bytes);

/** UTCTime until 2049, GeneralizedTime after (RFC 5280 section 4.1.2.5). */
export function derTime(timeMs: number): Buffer {
  const text = new Date(timeMs).toISOString().replace(/[-:T]|\.\d+/g, "");
  return text < "2050"
    ? derValue(derTag.utcTime, Buffer.from(text.slice(2), "latin1"))
    : derValue(derTag.generalizedTime, Buffer.from(text, "latin1"));
}

function derLength(length: number): Buffer {
  if (length < 0x80) return Buffer.from([length]);
  const digits: number[] = [];
  for (let rest = length; rest > 0; rest = Math.floor(rest / 256)) digits.unshift(rest % 256);
  return Buffer.from([0x80 | digits.length, ...digits]);
}

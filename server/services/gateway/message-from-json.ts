// Converts a message from JSON to the protobuf wire format in one pass. The rules and error messages follow Go's
// protojson, as in etcd: both field name spellings and quoted numbers are accepted, and unknown fields are ignored.
import { isUtf8 } from "node:buffer";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { JsonError } from "./json-values.ts";
import { type Field, type Message, messageOf } from "./message-shapes.ts";

/** Maximum message nesting. Each nested txn adds two levels. */
const maxDepth = 1_000;
/** Number of values to read before yielding. */
const valuesPerStep = 4_096;

/**
 * Converts a message, yielding about once a millisecond. Ordinary requests finish without yielding.
 *
 * @param type Full protobuf name of the message type.
 * @param json A syntactically valid value from {@link JsonValues}, one character per byte.
 * @returns The message in the protobuf wire format.
 * @throws JsonError if the JSON does not match the message type.
 */
export function* messageFromJson(type: string, json: string): Generator<undefined, Uint8Array, undefined> {
  const writer = new BinaryWriter();
  yield* new JsonReader(json, writer).readMessage(messageOf(type));
  return writer.finish();
}

class JsonReader {
  readonly #json: string;
  readonly #writer: BinaryWriter;
  #at = 0;
  #depth = 0;
  #valuesRead = 0;

  constructor(json: string, writer: BinaryWriter) {
    this.#json = json;
    this.#writer = writer;
    const bytes = Buffer.from(json, "latin1");
    if (!isUtf8(bytes)) throw this.#syntaxError(firstBrokenString(json), "invalid UTF-8 in string");
  }

  *readMessage({ byName }: Message): Generator<undefined, void, undefined> {
    if (++this.#depth > maxDepth) throw new JsonError("proto: exceeded max recursion depth");
    if (this.#json[this.#at] !== "{") throw this.#unexpected();
    this.#at++;
    let seen = 0;
    const oneofs: string[] = [];
    while (this.#next() !== "}") {
      if (++this.#valuesRead % valuesPerStep === 0) yield;
      const nameAt = this.#at;
      const field = byName.get(this.#readText());
      this.#next();
      if (field === undefined) {
        yield* this.#skipValue();
        continue;
      }
      const { index, oneof } = field;
      if ((seen & (1 << index)) !== 0) throw this.#error(nameAt, `duplicate field ${this.#tokenAt(nameAt)}`);
      seen |= 1 << index;
      if (this.#json[this.#at] === "n") {
        this.#at += "null".length;
        continue;
      }
      if (oneof !== undefined) {
        if (oneofs.includes(oneof)) {
          throw this.#error(nameAt, `error parsing ${this.#tokenAt(nameAt)}, oneof ${oneof} is already set`);
        }
        oneofs.push(oneof);
      }
      if (field.isRepeated === true) yield* this.#readList(field);
      else yield* this.#readField(field);
    }
    this.#at++;
    this.#depth--;
  }

  *#readList(field: Field): Generator<undefined, void, undefined> {
    if (this.#json[this.#at] !== "[") throw this.#unexpected();
    this.#at++;
    while (this.#next() !== "]") {
      if (++this.#valuesRead % valuesPerStep === 0) yield;
      yield* this.#readField(field);
    }
    this.#at++;
  }

  *#readField(field: Field): Generator<undefined, void, undefined> {
    const { number, scalar, enumeration, type } = field;
    if (scalar === undefined && enumeration === undefined) {
      this.#writer.tag(number, WireType.LengthDelimited).fork();
      yield* this.readMessage(messageOf(type));
      this.#writer.join();
      return;
    }
    const start = this.#at;
    const isText = this.#json[start] === '"';
    const text = isText ? this.#readText() : this.#readWord();
    const isWritten =
      scalar === undefined ? this.#writeEnum(field, isText, text) : this.#writeScalar(field, isText, text);
    if (isWritten) return;
    const kind = scalar ?? "enum";
    throw this.#error(start, `invalid value for ${kind} field ${field.jsonName}: ${this.#tokenAt(start)}`);
  }

  /** Returns false if the value is not valid for the field's type. */
  #writeScalar({ number, scalar }: Field, isText: boolean, text: string): boolean {
    switch (scalar) {
      case "bytes": {
        const bytes = isText ? decodeBase64(text) : undefined;
        if (bytes !== undefined) this.#writer.tag(number, WireType.LengthDelimited).bytes(bytes);
        return bytes !== undefined;
      }
      case "string":
        if (isText) this.#writer.tag(number, WireType.LengthDelimited).string(text);
        return isText;
      case "bool":
        if (isText || (text !== "true" && text !== "false")) return false;
        this.#writer.tag(number, WireType.Varint).bool(text === "true");
        return true;
      default: {
        const value = parseInteger(text, scalar as "int64" | "uint64" | "uint32");
        if (value === undefined) return false;
        this.#writer.tag(number, WireType.Varint);
        // int64 and uint64 have the same varint encoding.
        this.#writer.int64(BigInt.asIntN(64, value));
        return true;
      }
    }
  }

  #writeEnum({ number, enumeration }: Field, isText: boolean, text: string): boolean {
    const value = isText ? enumeration?.numbers.get(text) : parseInteger(text, "int32");
    // As in etcd, an unknown enum name is ignored.
    if (value === undefined) return isText;
    this.#writer.tag(number, WireType.Varint).int32(Number(value));
    return true;
  }

  /** Skips whitespace, commas and colons, and returns the next character. */
  #next(): string {
    for (;;) {
      const character = this.#json[this.#at] as string;
      if (character > "," ? character !== ":" : character !== "," && character > " ") return character;
      this.#at++;
    }
  }

  /** Reads a string and unescapes it. */
  #readText(): string {
    const start = this.#at;
    const raw = this.#json.slice(start + 1, this.#endOfText(start) - 1);
    this.#at = start + raw.length + 2;
    const utf8 = isAscii.test(raw) ? raw : Buffer.from(raw, "latin1").toString("utf8");
    if (!raw.includes("\\")) return utf8;
    const text = JSON.parse(`"${utf8}"`) as string;
    const lone = loneSurrogate.exec(text);
    if (lone !== null) {
      throw this.#syntaxError(start, `invalid escape code ${JSON.stringify(lone[0])} in string`);
    }
    return text;
  }

  /** Returns the offset after the closing quote of the string at `start`. */
  #endOfText(start: number): number {
    const end = this.#json.indexOf('"', start + 1);
    if (!this.#json.slice(start + 1, end).includes("\\")) return end + 1;
    let at = start + 1;
    while (this.#json[at] !== '"') at += this.#json[at] === "\\" ? 2 : 1;
    return at + 1;
  }

  /** Reads up to the next delimiter: a number or literal, or the start of an array or object. */
  #readWord(): string {
    const start = this.#at;
    while (++this.#at < this.#json.length && !delimiters.has(this.#json[this.#at] as string));
    return this.#json.slice(start, this.#at);
  }

  *#skipValue(): Generator<undefined, void, undefined> {
    let depth = 0;
    do {
      if (++this.#valuesRead % valuesPerStep === 0) yield;
      const character = this.#next();
      if (character === '"') this.#at = this.#endOfText(this.#at);
      else if (character === "{" || character === "[") {
        depth++;
        this.#at++;
      } else if (character === "}" || character === "]") {
        depth--;
        this.#at++;
      } else this.#readWord();
    } while (depth > 0);
  }

  /** Returns the source text of the token at `at`. */
  #tokenAt(at: number): string {
    const first = this.#json[at] as string;
    if (first === "{" || first === "[") return first;
    this.#at = at;
    const raw = first === '"' ? this.#json.slice(at, this.#endOfText(at)) : this.#readWord();
    return Buffer.from(raw, "latin1").toString("utf8");
  }

  #unexpected(): JsonError {
    return this.#syntaxError(this.#at, `unexpected token ${this.#tokenAt(this.#at)}`);
  }

  #syntaxError(at: number, problem: string): JsonError {
    return new JsonError(`proto: syntax error ${positionOf(this.#json, at)}: ${problem}`);
  }

  #error(at: number, problem: string): JsonError {
    return new JsonError(`proto: ${positionOf(this.#json, at)}: ${problem}`);
  }
}

const delimiters = new Set(" \t\r\n,:{}[]");
const isAscii = /^[\0-\x7f]*$/;
const loneSurrogate = /[\ud800-\udbff](?![\udc00-\udfff])|(?<![\ud800-\udbff])[\udc00-\udfff]/;

/** Formats an offset as line and column. The column counts UTF-8 characters. */
function positionOf(json: string, at: number): string {
  const lines = json.slice(0, at).split("\n");
  const column = (lines.at(-1) as string).replace(/[\x80-\xbf]/g, "").length + 1;
  return `(line ${lines.length}:${column})`;
}

function firstBrokenString(json: string): number {
  const text = /"(?:[^"\\]|\\.)*"/gs;
  for (let match = text.exec(json); match !== null; match = text.exec(json)) {
    if (!isUtf8(Buffer.from(match[0], "latin1"))) return match.index;
  }
  return 0;
}

/** Decodes standard or URL-safe base64, with or without padding. Mixing the alphabets is invalid. */
function decodeBase64(text: string): Buffer | undefined {
  const isPadded = text.length % 4 === 0;
  // As in Go, line breaks count towards the length that decides whether padding is expected, and are then ignored.
  const digits = (text.includes("\n") || text.includes("\r") ? text.replace(/[\r\n]/g, "") : text).replace(
    isPadded ? /={1,2}$/ : "",
    "",
  );
  const foreign = digits.includes("-") || digits.includes("_") ? /[^A-Za-z0-9_-]/ : /[^A-Za-z0-9+/]/;
  if (digits.length % 4 === 1 || foreign.test(digits)) return undefined;
  return Buffer.from(digits, "base64");
}

// Parses JSON numbers as exact integers. `JSON.parse` would round values above 2^53, such as lease IDs.

const ranges = {
  int32: [-(2n ** 31n), 2n ** 31n - 1n],
  uint32: [0n, 2n ** 32n - 1n],
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint64: [0n, 2n ** 64n - 1n],
} as const;

const number = /^(-?)(0|[1-9][0-9]*)(?:\.([0-9]+))?(?:[eE]([+-]?[0-9]+))?$/;
/** The number of digits in the largest uint64. */
const maxDigits = 20;

/** Parses integers such as `12`, `1e1` and `10.0`. Returns undefined for `1.5`, `0x10` and out-of-range values. */
function parseInteger(text: string, type: keyof typeof ranges): bigint | undefined {
  const match = number.exec(text);
  if (match === null) return undefined;
  const [, sign = "", whole = "", fraction = "", exponent = "0"] = match;
  const digits = (whole + fraction).replace(/^0+/, "");
  const power = Number(exponent) - fraction.length;
  const significant = digits.replace(/0+$/, "");
  const zeros = digits.length - significant.length + power;
  if (significant === "") return 0n;
  if (zeros < 0 || significant.length + zeros > maxDigits) return undefined;
  const value = BigInt(`${sign}${significant}${"0".repeat(zeros)}`);
  const [min, max] = ranges[type];
  return value >= min && value <= max ? value : undefined;
}

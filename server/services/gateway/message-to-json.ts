// Converts a message from the protobuf wire format to JSON as etcd's gateway does: proto field names, 64-bit integers
// as strings, bytes as base64, and zero values omitted. Output is produced in chunks, so a large response neither
// blocks the event loop nor is held in memory as one string.
import { WireReader } from "../../../lib/bytes/wire-reader.ts";
import { type Field, type Message, messageOf } from "./message-shapes.ts";

/** A chunk is returned as soon as it reaches this length. */
const minChunkLength = 64 * 1024;

/** Longer values are encoded in parts. A multiple of three, so that only the last part has padding. */
const maxPartBytes = (minChunkLength / 4) * 3;

interface Frame {
  readonly message: Message;
  /** End offset of the enclosing message. */
  readonly outerEnd: number;
  /** The repeated field that is being written, if any. */
  list: Field | undefined;
  isEmpty: boolean;
}

/** Encodes one message, whose full protobuf type name is `type`. */
export class JsonWriter {
  readonly #reader: WireReader;
  readonly #frames: Frame[] = [];
  /** The rest of a value that is partly written. */
  #rest: Buffer | undefined;

  constructor(type: string, bytes: Uint8Array) {
    this.#reader = new WireReader(bytes);
    this.#frames.push({ message: messageOf(type), outerEnd: 0, list: undefined, isEmpty: true });
  }

  get isDone(): boolean {
    return this.#frames.length === 0;
  }

  /** Returns the next chunk of JSON. A small message is returned in one chunk. */
  next(): string {
    const reader = this.#reader;
    let json = this.#frames.length === 1 && reader.position === 0 ? "{" : "";
    while (json.length < minChunkLength) {
      if (this.#rest !== undefined) {
        json += this.#encodePart(this.#rest);
        continue;
      }
      const frame = this.#frames.at(-1);
      if (frame === undefined) return json;
      if (!reader.hasMore) {
        json += frame.list === undefined ? "}" : "]}";
        this.#frames.pop();
        if (this.#frames.length > 0) reader.leave(frame.outerEnd);
        continue;
      }
      const tag = reader.readTag();
      const field = frame.message.byNumber[tag >>> 3];
      if (field === undefined) {
        reader.skip(tag);
        continue;
      }
      const isMessage = field.scalar === undefined && field.enumeration === undefined;
      const value = isMessage ? "{" : this.#readValue(field);
      const isLeftOut = value === "" && field.isRepeated !== true && field.oneof === undefined;
      if (isLeftOut) continue;
      json += `${nameOf(frame, field)}${value === "" ? zeroOf(field) : value}`;
      if (!isMessage) continue;
      const outerEnd = reader.enter();
      this.#frames.push({ message: messageOf(field.type), outerEnd, list: undefined, isEmpty: true });
    }
    return json;
  }

  /** Reads a scalar or enum value and returns its JSON, or the empty string for the zero value. */
  #readValue({ scalar, enumeration }: Field): string {
    const reader = this.#reader;
    switch (scalar) {
      case "bytes": {
        const bytes = reader.readBytes();
        return bytes.length === 0 ? "" : `"${this.#encodePart(bytes)}`;
      }
      case "string": {
        const bytes = reader.readBytes();
        return bytes.length === 0 ? "" : JSON.stringify(bytes.toString("utf8"));
      }
      case "bool":
        return reader.readBool() ? "true" : "";
      case "uint32": {
        const value = reader.readUint32();
        return value === 0 ? "" : String(value);
      }
      case undefined: {
        const value = reader.readEnum();
        const name = enumeration?.names[value];
        return value === 0 ? "" : name === undefined ? String(value) : `"${name}"`;
      }
      default:
        return this.#readInteger64(scalar === "uint64");
    }
  }

  /** Returns the base64 of the start of `bytes`, with the closing quote if that is all. */
  #encodePart(bytes: Buffer): string {
    this.#rest = bytes.length > maxPartBytes ? bytes.subarray(maxPartBytes) : undefined;
    return bytes.toString("base64", 0, maxPartBytes) + (this.#rest === undefined ? '"' : "");
  }

  #readInteger64(isUnsigned: boolean): string {
    const reader = this.#reader;
    const start = reader.position;
    const value = reader.readInt64();
    if (value === 0) return "";
    const isExact = Math.abs(value) < Number.MAX_SAFE_INTEGER;
    if (isExact && (value > 0 || !isUnsigned)) return `"${value}"`;
    reader.position = start;
    const exact = reader.readInt64AsBigint();
    return `"${isUnsigned ? BigInt.asUintN(64, exact) : exact}"`;
  }
}

/** Returns the text before a field's value: its name, or a comma if it continues an array. */
function nameOf(frame: Frame, field: Field): string {
  if (frame.list === field) return ",";
  const end = frame.list === undefined ? "" : "]";
  const comma = frame.isEmpty ? "" : ",";
  frame.isEmpty = false;
  frame.list = field.isRepeated === true ? field : undefined;
  return `${end}${comma}"${field.name}":${field.isRepeated === true ? "[" : ""}`;
}

function zeroOf({ scalar, enumeration }: Field): string {
  if (enumeration !== undefined) return `"${enumeration.names[0]}"`;
  if (scalar === "bytes" || scalar === "string") return '""';
  return scalar === "bool" ? "false" : scalar === "uint32" ? "0" : '"0"';
}

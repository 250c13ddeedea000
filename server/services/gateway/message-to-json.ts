// A message's wire form, turned into its JSON form as etcd's gateway writes it: the .proto files' names, 64-bit numbers as
// text, bytes in base64, zero values left out. Long ones come in chunks, so that a list of a million keys neither holds up
// anyone nor lies in memory as text.
import { WireReader } from "../../lib/wire-reader.ts";
import { type Field, type Message, messageOf } from "./message-shapes.ts";

/** A chunk ends when it is at least so long. */
const minChunkLength = 64 * 1024;

interface Frame {
  readonly message: Message;
  /** Where the message around this one ends. */
  readonly outerEnd: number;
  /** The list that is being written. */
  list: Field | undefined;
  isEmpty: boolean;
}

/** Writes a message. @param type Its full name. */
export class JsonWriter {
  readonly #reader: WireReader;
  readonly #frames: Frame[] = [];

  constructor(type: string, bytes: Uint8Array) {
    this.#reader = new WireReader(bytes);
    this.#frames.push({ message: messageOf(type), outerEnd: 0, list: undefined, isEmpty: true });
  }

  get isDone(): boolean {
    return this.#frames.length === 0;
  }

  /** The next chunk, from a moment's work. The whole message, if it is not long. */
  next(): string {
    const reader = this.#reader;
    let json = this.#frames.length === 1 && reader.position === 0 ? "{" : "";
    while (json.length < minChunkLength) {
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

  /** The JSON form of a value; empty where it is zero. */
  #readValue({ scalar, enumeration }: Field): string {
    const reader = this.#reader;
    switch (scalar) {
      case "bytes": {
        const bytes = reader.readBytes();
        return bytes.length === 0 ? "" : `"${bytes.toString("base64")}"`;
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

/** What stands before a field's value: the name, or a comma where its list goes on. */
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

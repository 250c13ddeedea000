// A minimal HPACK encoder for the load generator's request headers (RFC 7541, section 6). Each field is added to the
// dynamic table on first use and takes one octet afterwards.

/** Static table index of a full field or of a name; RFC 7541 appendix A. */
const staticFull = new Map([
  [":method: POST", 3],
  [":scheme: http", 6],
]);
const staticNames = new Map([
  [":authority", 1],
  [":path", 4],
  ["content-type", 31],
  ["user-agent", 58],
]);
const staticCount = 61;
/** Further paths are not indexed, so that the table stays below 4096 bytes and nothing is evicted. */
const maxTableEntries = 32;

export class HeaderWriter {
  readonly #authority: string;
  readonly #token: string | undefined;
  /** The dynamic table, newest first. */
  readonly #table: string[] = [];
  readonly #blocks = new Map<string, Buffer>();

  /** @param token The auth token, if any. */
  constructor(authority: string, token?: string) {
    this.#authority = authority;
    this.#token = token;
  }

  /** Returns the header block of a call. Blocks must be sent in the order they were created. */
  blockFor(path: string): Buffer {
    const known = this.#blocks.get(path);
    if (known !== undefined) return known;
    const parts: number[] = [];
    let isNew = false;
    for (const [name, value] of [
      [":method", "POST"],
      [":scheme", "http"],
      [":path", path],
      [":authority", this.#authority],
      ["content-type", "application/grpc"],
      ["te", "trailers"],
      ["user-agent", "quorate-bench"],
      ...(this.#token === undefined ? [] : [["token", this.#token] as const]),
    ] as const) {
      isNew = this.#write(parts, name, value) || isNew;
    }
    const block = Buffer.from(parts);
    // New entries shift the indexes of older ones, which invalidates the cached blocks.
    if (isNew) this.#blocks.clear();
    else this.#blocks.set(path, block);
    return block;
  }

  #write(parts: number[], name: string, value: string): boolean {
    const field = `${name}: ${value}`;
    const fixed = staticFull.get(field);
    const kept = this.#table.indexOf(field);
    if (fixed !== undefined || kept !== -1) {
      parts.push(0x80 | (fixed ?? staticCount + 1 + kept));
      return false;
    }
    // A literal, with or without incremental indexing; every index and length here fits its prefix.
    const isIndexed = name !== ":path" || this.#table.length < maxTableEntries;
    const nameIndex = staticNames.get(name);
    parts.push((isIndexed ? 0x40 : 0) | (nameIndex ?? 0));
    if (nameIndex === undefined) parts.push(name.length, ...Buffer.from(name, "latin1"));
    parts.push(value.length, ...Buffer.from(value, "latin1"));
    if (isIndexed) this.#table.unshift(field);
    return isIndexed;
  }
}

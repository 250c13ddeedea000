// Reads an import file in chunks that end at entry boundaries, so that a large file needs little memory.
import { chunksOf } from "./stream.ts";

export interface FileChunk {
  readonly text: string;
  /** Fraction of the file read so far, from 0 to 1. */
  readonly progress: number;
}

const chunkLength = 256 * 1024;
const maxEntryLength = 12 * 1024 * 1024;

/**
 * Yields the chunks of `file`.
 *
 * @param entryStart Prefix of the first line of each entry; empty if every line is an entry.
 * @throws TypeError if the file is not valid UTF-8.
 */
export async function* readChunks(file: File, entryStart: string): AsyncGenerator<FileChunk> {
  const boundary = `\n${entryStart}`;
  let rest = "";
  let length = 0;
  const decoder = new TextDecoder("utf-8", { fatal: true });
  for await (const bytes of chunksOf(file.stream())) {
    length += bytes.length;
    rest += decoder.decode(bytes, { stream: true });
    if (rest.length < chunkLength) continue;
    const end = rest.lastIndexOf(boundary) + 1;
    if (end > 0) {
      yield { text: rest.slice(0, end), progress: length / file.size };
      rest = rest.slice(end);
    } else if (rest.length > maxEntryLength) throw new RangeError("invalid import file: an entry exceeds 12 MiB");
  }
  yield { text: rest + decoder.decode(), progress: 1 };
}

// Reads the newline-delimited JSON streams of the console API.
import type { ConsoleServer } from "../../../tools/console/console-server.ts";

/** Returns the first message of the stream that satisfies `predicate`. */
export async function waitForLine<T>(
  { url }: ConsoleServer,
  path: string,
  predicate: (line: T) => boolean | Promise<boolean> = () => true,
  cookie = "",
): Promise<T> {
  const leaving = new AbortController();
  const headers = { "quorate-console": "page", cookie };
  const { body } = await fetch(new URL(`api${path}`, url), { headers, signal: leaving.signal });
  let rest = "";
  try {
    for await (const text of body!.pipeThrough(new TextDecoderStream())) {
      const parts = (rest + text).split("\n");
      rest = parts.pop()!;
      for (const part of parts) {
        if (part === "") continue;
        const line = JSON.parse(part) as T;
        if (await predicate(line)) return line;
      }
    }
  } finally {
    leaving.abort();
  }
  throw new Error(`${path} ended without a matching message`);
}

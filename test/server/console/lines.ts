// Follows what a console sends line by line, as its pages do.
import type { ConsoleServer } from "../../../server/console/console-server.ts";

/** Reads lines as they come until one is what is looked for, and returns that. */
export async function lineThat<T>(
  { url }: ConsoleServer,
  path: string,
  isIt: (line: T) => boolean | Promise<boolean> = () => true,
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
        if (await isIt(line)) return line;
      }
    }
  } finally {
    leaving.abort();
  }
  throw new Error(`${path} ended before that came`);
}

// Finds out whether a request body has a known size. A `Request` knows, but exposes every body as a stream.

/** Returns the size of an encoded form, without reading its files. All boundaries of a runtime have the same length. */
export async function formSizeOf(entries: readonly (readonly [string, string | File])[]): Promise<number> {
  const outline = new FormData();
  let fileBytes = 0;
  for (const [name, value] of entries) {
    outline.append(name, typeof value === "string" ? value : new File([], value.name, { type: value.type }));
    if (typeof value !== "string") fileBytes += value.size;
  }
  return fileBytes + (await new Response(outline).arrayBuffer()).byteLength;
}

/** The Fetch Standard rejects this mode if the body was made from a stream, before it takes the body. */
function takeUnlessStream(request: Request): ReadableStream<Uint8Array> | undefined {
  try {
    return new Request(request, { method: "POST", mode: "no-cors", cache: "default" } as RequestInit).body ?? undefined;
  } catch (error) {
    if (error instanceof TypeError) return undefined;
    throw error;
  }
}

/** A runtime that ignores the mode would have an endless stream taken for a body that ends. */
let rejectsStreams: boolean | undefined;

/** Takes the body of `request` if it is known not to be made from a stream. Otherwise it leaves the request as it is. */
export function takeStaticBody(request: Request): ReadableStream<Uint8Array> | undefined {
  rejectsStreams ??=
    takeUnlessStream(new Request(request.url, { method: "POST", body: new ReadableStream(), duplex: "half" })) ===
    undefined;
  return rejectsStreams ? takeUnlessStream(request) : undefined;
}

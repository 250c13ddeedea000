// Emulates the subset of `curl` that the tutorial uses.
import { request } from "node:http";

/** Returns the response body, or only its first lines and then disconnects. */
export function curl(baseUrl: string, words: readonly string[], maxLines = Number.POSITIVE_INFINITY): Promise<string> {
  let method: string | undefined;
  let path = "";
  const data: string[] = [];
  for (let at = 0; at < words.length; at++) {
    const word = words[at]!;
    if (word === "-X") method = words[++at];
    else if (word === "-d") data.push(words[++at] ?? "");
    else if (word.startsWith("/")) path = word;
    else if (word !== "-N") throw new Error(`curl: unsupported argument ${word}`);
  }
  const body = data.join("&");
  method ??= data.length > 0 ? "POST" : "GET";
  const headers: Record<string, string | number> = { accept: "*/*" };
  if (data.length > 0) {
    headers["content-type"] = "application/x-www-form-urlencoded";
    headers["content-length"] = Buffer.byteLength(body);
  }
  return new Promise((resolve, reject) => {
    const call = request(new URL(path, baseUrl), { method, headers, agent: false }, (response) => {
      let text = "";
      response.setEncoding("utf8").on("data", (chunk: string) => {
        text += chunk;
        if (text.split("\n").length <= maxLines) return;
        resolve(text.split("\n").slice(0, maxLines).join("\n"));
        call.destroy();
      });
      response.once("end", () => resolve(text));
      response.once("error", reject);
    });
    call.setTimeout(60_000, () => call.destroy(new Error(`${method} ${path}: timed out`)));
    call.once("error", reject);
    call.end(body);
  });
}

// The requests of the fetch benchmark. A call by name and its plain counterpart run the same code.
import { type Agent, request } from "node:http";

const bodyOf = (length: number): string => JSON.stringify({ id: 42, note: "x".repeat(length) });
/** A response has the body that its path names. A POST also sends it. */
export const bodies = { small: bodyOf(200), large: bodyOf(1024 * 1024) };

export interface Workload {
  readonly method: "GET" | "POST";
  readonly size: keyof typeof bodies;
}

/** Sends one request, and resolves with the parsed response. */
export type Send = (origin: string, workload: Workload) => Promise<unknown>;

const headers = { "content-type": "application/json" };

/** Each call has a time limit, as the guide advises. */
export function sendWithFetch(fetch: typeof globalThis.fetch): Send {
  return async (origin, { method, size }) => {
    const signal = AbortSignal.timeout(5000);
    const init = method === "GET" ? { signal } : { method, headers, body: bodies[size], signal };
    return (await fetch(`${origin}/${size}`, init)).json();
  };
}

export function sendWithAgent(agent: Agent): Send {
  return async (origin, { method, size }) => {
    const text = await new Promise<string>((resolve, reject) => {
      const options = method === "GET" ? { agent } : { agent, method, headers };
      const outgoing = request(`${origin}/${size}`, options, (response) => {
        const chunks: Buffer[] = [];
        response.on("data", (chunk: Buffer) => chunks.push(chunk));
        response.on("end", () => resolve(Buffer.concat(chunks).toString())).on("error", reject);
      });
      outgoing.on("error", reject).end(method === "GET" ? undefined : bodies[size]);
    });
    return JSON.parse(text);
  };
}

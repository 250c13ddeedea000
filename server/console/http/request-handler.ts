// From a request of a page to its answer: who asks, what for, whether it may be done, and how it is sent.
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { routes } from "../api/index.ts";
import { background, type Visitors } from "../auth.ts";
import type { HealthWatch } from "../health/health-watch.ts";
import { ApiError, toApiError } from "./api-error.ts";
import { readJson } from "./json-body.ts";
import { isFromOwnPage, pageHeader } from "./request-guard.ts";
import { type Download, type Language, Router, type Visit } from "./routes.ts";

export interface AnsweringOptions {
  readonly visitors: Visitors;
  readonly health: HealthWatch;
  readonly mayWrite: boolean;
  readonly version: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

const bodyBytesMax = 16 * 1024 * 1024;
/** A name and a password. */
const loginBytesMax = 4 * 1024;
const linesType = "application/x-ndjson";
/** A stream without news says that it lives. */
const signOfLifeMs = 15_000;

const toJson = (value: unknown): string =>
  JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? part.toString() : part)) ?? "null";

export class Answering {
  readonly #options: AnsweringOptions;
  readonly #router = new Router(routes);
  /** Each with what ends it. `AbortSignal.any` would leave something of every request on a signal that lives as long as we do. */
  readonly #underWay = new Map<Promise<void>, AbortController>();
  #isClosed = false;

  constructor(options: AnsweringOptions) {
    this.#options = options;
  }

  /** `path` is what comes after the API's own. */
  answer(request: IncomingMessage, response: ServerResponse, path: string): void {
    const ending = new AbortController();
    // Before anything is waited for: the page may leave meanwhile.
    response.once("close", () => ending.abort());
    if (this.#isClosed) ending.abort();
    const answered = this.#answer(request, response, path, ending.signal).catch((error: unknown) =>
      this.#fail(request, response, error),
    );
    this.#underWay.set(answered, ending);
    void answered.finally(() => this.#underWay.delete(answered));
  }

  async close(timeoutMs: number): Promise<void> {
    this.#isClosed = true;
    for (const ending of this.#underWay.values()) ending.abort();
    let timer: Timer | undefined;
    const late = new Promise<void>((resolve) => {
      timer = this.#options.clock.setTimer(timeoutMs, resolve);
    });
    await Promise.race([Promise.all(this.#underWay.keys()), late]);
    timer?.cancel();
  }

  async #answer(request: IncomingMessage, response: ServerResponse, path: string, signal: AbortSignal): Promise<void> {
    response.setHeader("cache-control", "no-store");
    const { visitors, health, mayWrite, version, clock } = this.#options;
    const { method = "GET" } = request;
    const found = this.#router.find(method, path);
    // A link that saves a file cannot carry our header; the browser itself says where it was clicked.
    const isClicked =
      found !== undefined && "file" in found.route && request.headers["sec-fetch-site"] === "same-origin";
    if (!isFromOwnPage(request) && !isClicked) {
      throw new ApiError("FORBIDDEN", `only pages of this console may ask: send the header "${pageHeader}: page"`);
    }
    switch (`${method} ${path}`) {
      case "GET /session": {
        const user = visitors.userOf(request);
        const isLoginNeeded = user === undefined && (await visitors.haveAccounts());
        return send(response, { isLoginNeeded, user, mayWrite, version });
      }
      case "POST /login":
        response.setHeader("set-cookie", await visitors.logIn(request, await readJson(request, loginBytesMax)));
        return send(response, {});
      case "POST /logout":
        response.setHeader("set-cookie", visitors.logOut(request));
        return send(response, {});
    }
    if (found === undefined) throw new ApiError("NOT_FOUND", `there is no ${method} ${path}`);
    const { route, params } = found;
    if ("change" in route && !mayWrite) {
      throw new ApiError("READ_ONLY", "this console only shows: start it with --console-write to change something");
    }
    const { client, user } = await visitors.identify(request, request.headers[pageHeader] !== background);
    const body = method === "POST" ? await readJson(request, bodyBytesMax) : undefined;
    signal.throwIfAborted();
    const query = new URL(request.url ?? "/", "http://console").searchParams;
    const language = languageOf(request);
    const visit: Visit = { client, user, signal, clock, health, params, query, body, language };
    if ("lines" in route) await this.#sendLines(response, route.lines(visit), visit);
    else if ("file" in route) await sendFile(response, await route.file(visit), signal);
    else send(response, await ("change" in route ? route.change(visit) : route.answer(visit)));
  }

  async #sendLines(response: ServerResponse, lines: AsyncIterable<unknown>, visit: Visit): Promise<void> {
    const { signal } = visit;
    const { clock } = this.#options;
    response.writeHead(200, { "content-type": linesType });
    response.flushHeaders();
    let timer: Timer;
    const keepAlive = (): void => {
      timer = clock.setTimer(signOfLifeMs, () => {
        response.write("\n");
        keepAlive();
      });
    };
    keepAlive();
    try {
      for await (const line of lines) {
        if (signal.aborted) break;
        // What is followed for several pages remembers the last state: it would be told for as long as the page is open.
        if (this.#options.visitors.isOver(visit))
          throw new ApiError("LOGIN_NEEDED", "the login has ended: log in again");
        if (!response.write(`${toJson(line)}\n`)) await drained(response, signal);
      }
    } finally {
      timer!.cancel();
    }
    response.end();
  }

  #fail(request: IncomingMessage, response: ServerResponse, error: unknown): void {
    if (response.destroyed || this.#isClosed) {
      response.destroy();
      return;
    }
    const known = toApiError(error);
    if (known === undefined)
      this.#options.logger.log("error", "a page could not be answered", { url: request.url, error });
    if (known?.code === "LOGIN_NEEDED") this.#options.visitors.forget(request);
    const { code, message, details } =
      known ?? new ApiError("FAILED", "something went wrong here: see the console's log");
    const answer = { error: { code, message, details } };
    const isStream = response.getHeader("content-type") === linesType;
    if (response.headersSent && isStream) response.end(`${toJson(answer)}\n`);
    // Half a file must not look whole.
    else if (response.headersSent) response.destroy();
    else send(response, answer, (known ?? new ApiError("FAILED", "")).status);
  }
}

function languageOf({ headers }: IncomingMessage): Language {
  return (headers["accept-language"] ?? "").startsWith("zh") ? "zh" : "en";
}

function send(response: ServerResponse, value: unknown, status = 200): void {
  response.writeHead(status, { "content-type": "application/json" }).end(toJson(value));
}

async function sendFile(
  response: ServerResponse,
  { name, type, chunks }: Download,
  signal: AbortSignal,
): Promise<void> {
  response.writeHead(200, {
    "content-type": type,
    "content-disposition": `attachment; filename="${name.replace(/[^\w.-]/g, "_")}"`,
  });
  for await (const chunk of chunks) {
    if (signal.aborted) break;
    if (!response.write(chunk)) await drained(response, signal);
  }
  if (signal.aborted) response.destroy();
  else response.end();
}

/** Waits until what was written has left, or nobody waits for it any more. */
function drained(response: ServerResponse, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const go = (): void => {
      response.off("drain", go);
      signal.removeEventListener("abort", go);
      resolve();
    };
    response.once("drain", go);
    signal.addEventListener("abort", go, { once: true });
    if (signal.aborted) go();
  });
}

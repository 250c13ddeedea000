// Keeps a client's fallbacks in its context file, so that it can start after all of the file's endpoints are gone.

import { readFileSync } from "node:fs";
import { realpath } from "node:fs/promises";
import { isDeepStrictEqual } from "node:util";
import { decodeFile } from "../../lib/text/decode.ts";
import { parseAddress } from "../connection/address.ts";
import type { Metadata } from "../connection/connection.ts";
import { readContextFile, type SavedFallbacks } from "../context.ts";
import { warn } from "../internal/warn.ts";
import type { Logger } from "../logger.ts";
import { checkOnVolume, replaceCredentialFile } from "./credential-file.ts";
import type { UnaryInvoker } from "./unary-invoker.ts";

export class FallbackFile {
  readonly #path: string;
  readonly #invoker: UnaryInvoker;
  readonly #logger: Logger | undefined;
  #saved: SavedFallbacks | undefined;
  #isOutdated = false;

  /** Gives the saved fallbacks to the pool. */
  constructor(path: string, invoker: UnaryInvoker, logger: Logger | undefined) {
    this.#path = path;
    this.#invoker = invoker;
    this.#logger = logger;
    try {
      const { fallbacks } = readContextFile(path, path);
      if (fallbacks === undefined || !this.#areOwnEndpoints(fallbacks.learnedFrom)) return;
      invoker.pool.setAdvertised(fallbacks.urls.map(parseAddress));
      this.#saved = fallbacks;
    } catch (error) {
      // An application may delete its file once it has the options.
      logger?.debug({ reason: (error as Error).message }, "failed to read the saved fallbacks");
    }
  }

  /** The fallbacks that a restart would use. */
  get saved(): SavedFallbacks | undefined {
    return this.#saved;
  }

  /** Tells a member that a restart would fail, so that doctor can report it. */
  get metadata(): Metadata {
    return this.#isOutdated ? { "quorate-outdated-context": encodeURIComponent(this.#path) } : {};
  }

  /** Writes the pool's fallbacks to the file if it has others. Never rejects. */
  async save(): Promise<void> {
    const { pool, guard } = this.#invoker;
    if (guard.clusterId === undefined || pool.isClosed) return;
    const urls = pool.fallbacks.map(({ address }) => address.url).sort();
    const { lineageId } = guard;
    const identity = { clusterId: guard.clusterId.toString(16), ...(lineageId === undefined ? {} : { lineageId }) };
    const wasOutdated = this.#isOutdated;
    this.#isOutdated = false;
    try {
      const path = await realpath(this.#path);
      const file = readContextFile(this.#path, this.#path);
      // The client uses only some of the endpoints, or the file was issued again.
      if (!this.#areOwnEndpoints(file.endpoints)) return;
      const fallbacks = urls.length === 0 ? undefined : { urls, learnedFrom: file.endpoints, ...identity };
      if (!isDeepStrictEqual(file.fallbacks, fallbacks)) {
        const text = JSON.stringify({ ...JSON.parse(decodeFile(readFileSync(path))), fallbacks }, null, 2);
        await replaceCredentialFile(path, `${text}\n`);
      }
      await checkOnVolume(path);
      this.#saved = fallbacks;
    } catch (error) {
      // Until then, a read-only file is no problem: its endpoints may be names that follow the members.
      const hasMember =
        this.#saved?.clusterId === identity.clusterId && this.#saved.urls.some((url) => urls.includes(url));
      this.#isOutdated = pool.isOnFallback && !hasMember;
      if (!this.#isOutdated || wasOutdated) return;
      const text =
        `failed to store the current members in ${this.#path}: ${(error as Error).message}. None of its endpoints works; ` +
        `replace them with ${urls.join(",")} before this process restarts`;
      warn({ logger: this.#logger }, "QuorateClusterWarning", text);
    }
  }

  #areOwnEndpoints(urls: readonly string[]): boolean {
    const own = this.#invoker.pool.endpoints.map(({ address }) => address.url);
    return Array.isArray(urls) && isDeepStrictEqual(new Set(urls), new Set(own));
  }
}

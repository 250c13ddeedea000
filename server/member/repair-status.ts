// Serves the client and metrics ports of a member that waits for its repair, so that a probe does not restart it and
// doctor can tell it from a dead one. Its data is not open, so every endpoint except /livez fails with the reason.

import { systemClock } from "../../lib/time/system-clock.ts";
import { repairWaitText } from "../lib/repair-wait-text.ts";
import { localRejoinFile, readRejoinFile } from "../lifecycle/bootstrap/rejoin-file.ts";
import { CleanupStack } from "../lifecycle/cleanup-stack.ts";
import type { MemberContext } from "../lifecycle/context.ts";
import { requireListedHost } from "../services/http/http-access.ts";
import { ConnectionMux } from "../transport/connection-mux.ts";
import { GrpcServer } from "../transport/grpc-server.ts";
import { discardBody, type HttpHandler, plainText } from "../transport/http/http-handler.ts";
import { TlsContext } from "../transport/tls/tls-context.ts";
import { certificatesOf } from "./certificates.ts";
import { guardMemberHttp } from "./client-http-handler.ts";

/** For each kind of port. Clients that keep reconnecting must leave file descriptors for the repair. */
const maxConnections = 128;

export class RepairStatus {
  readonly #context: MemberContext;
  readonly #dir: string;
  readonly #parts = new CleanupStack();
  /** Undefined until the ports are open. */
  #reason: string | undefined;

  /** @param dir The member directory. */
  constructor(context: MemberContext, dir: string) {
    this.#context = context;
    this.#dir = dir;
    context.parts.add(() => this.close());
  }

  /**
   * Opens the ports at the first call. Does nothing on a new member, which may not have its certificates yet.
   *
   * @param reason Why the member waits. It is served without a login, so it must not quote the corrupt data.
   */
  async report(reason: string): Promise<void> {
    const isOpen = this.#reason !== undefined;
    if (!isOpen && readRejoinFile(localRejoinFile(this.#context.env.disk, this.#dir)) === undefined) return;
    this.#reason = reason;
    if (!isOpen) await this.#listen();
  }

  async #listen(): Promise<void> {
    const { config, env, logger } = this.#context;
    const { listenMetricsUrls, reusePort } = config;
    const clientUrls = [...config.listenClientUrls, ...config.listenClientHttpUrls];
    const allUrls = [...clientUrls, ...listenMetricsUrls];
    const certificates = await certificatesOf(config.clientTls, this.#dir, "client", allUrls, env.clock);
    const tls = certificates && (await TlsContext.open(certificates, env.clock, logger));
    this.#parts.add(() => tls?.close());
    const listen = async (urls: readonly string[], http: HttpHandler): Promise<void> => {
      const shared = { logger, clock: systemClock };
      const grpc = new GrpcServer({ ...shared, limits: { maxConnections } });
      const mux = new ConnectionMux({ ...shared, grpc, http, tls, reusePort, accounts: "none", isStarting: true });
      this.#parts.add(() => mux.close());
      for (const url of urls) await mux.listen(url, "http");
    };
    const handler = guardMemberHttp(config, async (request) => {
      await discardBody(request);
      const isLiveness = /^\/livez([/?]|$)/.test(request.target);
      return isLiveness ? plainText(200, "ok\n") : plainText(503, `${repairWaitText}${this.#reason}\n`);
    });
    await listen(listenMetricsUrls, handler);
    await listen(clientUrls, requireListedHost(config.httpAccess.hostWhitelist, handler));
  }

  /** Frees the ports for the member's own listeners. */
  close(): Promise<void> {
    return this.#parts.close();
  }
}

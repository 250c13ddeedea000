// Tells operators which services a registered process uses, so that they can retire a service or remove a permission.

import type { Timer } from "../../../lib/time/clock.ts";
import type { Client } from "../../../sdk/index.ts";
import { runDetached } from "../../../sdk/internal/async-context.ts";
import { sharedState } from "../../../sdk/internal/copies.ts";
import { warn } from "../../../sdk/internal/warn.ts";
import type { Sessions } from "../../session/session-source.ts";
import { type CallReport, callReportPrefix, maxReportedCalls, maxReportedNameLength } from "../records/call-report.ts";
import { StatusKey } from "./status-key.ts";

/** A process resolves most of its services within this time after its start, so one write reports them. */
const batchMs = 10_000;

/** One registration of a client. */
interface Registrant {
  readonly service: string;
  readonly registrationId: string;
}

/** The key that the registrations of one service share. */
interface Report {
  readonly key: StatusKey<CallReport>;
  readonly registrants: Set<Registrant>;
  isCurrent: boolean;
}

export const callReporterOf = (client: Client): CallReporter =>
  sharedState(client, "call reporter", () => new CallReporter(client));

/** The list only grows, and is bounded, so a process that opens and closes resolvers causes no steady writes. */
class CallReporter {
  readonly #client: Client;
  readonly #calls = new Set<string>();
  #isTruncated = false;
  /** By the service that is registered. */
  readonly #reports = new Map<string, Report>();
  #timer: Timer | undefined;

  constructor(client: Client) {
    this.#client = client;
  }

  onResolved(service: string): void {
    const fits = this.#calls.size < maxReportedCalls && service.length <= maxReportedNameLength;
    if (this.#calls.has(service) || (!fits && this.#isTruncated)) return;
    if (fits) this.#calls.add(service);
    else this.#isTruncated = true;
    for (const report of this.#reports.values()) report.isCurrent = false;
    this.#schedule();
  }

  onRegistered(registrant: Registrant, sessions: Sessions): void {
    const client = this.#client;
    const report = this.#reports.getOrInsertComputed(registrant.service, (service) => ({
      key: new StatusKey({
        sessions,
        key: callReportPrefix(client, service) + registrant.registrationId,
        warn: (message, cause) => warn(client, "QuorateRegistryWarning", message, cause),
      }),
      registrants: new Set(),
      isCurrent: false,
    }));
    report.registrants.add(registrant);
    this.#schedule();
  }

  /** Deletes the key with the last registration of its service. Idempotent, and never rejects. */
  async onClosed(registrant: Registrant, signal?: AbortSignal): Promise<void> {
    const report = this.#reports.get(registrant.service);
    if (!report?.registrants.delete(registrant) || report.registrants.size > 0) return;
    this.#reports.delete(registrant.service);
    if (this.#reports.size === 0) this.#cancelTimer();
    await report.key.close(signal);
  }

  #schedule(): void {
    if (this.#reports.size === 0 || (this.#calls.size === 0 && !this.#isTruncated)) return;
    // The write belongs to no request of the application, whichever has first resolved a service.
    this.#timer ??= runDetached(() => this.#client.clock.setTimer(batchMs, () => this.#write()));
  }

  #cancelTimer(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #write(): void {
    this.#timer = undefined;
    if (this.#client.isClosing) return;
    const content = { calls: [...this.#calls].sort(), isTruncated: this.#isTruncated };
    for (const report of this.#reports.values()) {
      if (!report.isCurrent) void report.key.show(content);
      report.isCurrent = true;
    }
  }
}

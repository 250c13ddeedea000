// Watches how the cluster is, for all who look at it: members are asked every few seconds however many pages are open. It
// begins with the first who looks and ends some minutes after the last, so whoever opens a page sees the last minutes at once.
import type { Client, TlsSource } from "../../../sdk/index.ts";
import {
  type ClusterReport,
  type Finding,
  judge,
  type ReportOptions,
  readSurroundings,
  reportCluster,
  type Surroundings,
} from "../../diagnostics/index.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { sleep } from "../../lib/sleep.ts";
import type { Overview } from "../shared/overview.ts";
import { withKnownMembers } from "./known-members.ts";
import { MemberClients } from "./member-clients.ts";
import { withoutThePast } from "./recent.ts";
import { HealthRecord } from "./record.ts";

export interface HealthWatchOptions {
  readonly clock: Clock;
  /** How members' pages are asked for. */
  readonly tls: TlsSource | undefined;
  readonly logger: Logger;
  readonly times?: Partial<HealthTimes> | undefined;
}

export interface HealthTimes {
  readonly everyMs: number;
  /** Rates need two looks: the second follows soon. */
  readonly secondMs: number;
  /** How far back it remembers, and how long it goes on when nobody looks. */
  readonly keepMs: number;
  /** Most that each step with one member takes. */
  readonly timeoutMs: number;
}

const surroundingsMs = 60_000;
const timesDefault: HealthTimes = { everyMs: 5_000, secondMs: 1_000, keepMs: 10 * 60_000, timeoutMs: 2_000 };

/** What is known of the cluster now. */
export interface Health extends Omit<Overview, "findings"> {
  /** The worst first. */
  readonly findings: readonly Finding[];
}

interface Run {
  readonly record: HealthRecord;
  readonly firstLook: Promise<void>;
  readonly ended: Promise<void>;
}

export class HealthWatch {
  readonly #clock: Clock;
  readonly #tls: TlsSource | undefined;
  readonly #logger: Logger;
  readonly #times: HealthTimes;
  readonly #ending = new AbortController();
  #members: MemberClients | undefined;
  /** Members answer, and tell nothing. */
  #isRefused = false;
  #surroundings: (Surroundings & { readonly of: string; readonly atMs: number }) | undefined;
  #findings: readonly Finding[] = [];
  #askedAtMs = 0;
  #run: Run | undefined;

  constructor({ clock, tls, logger, times }: HealthWatchOptions) {
    this.#clock = clock;
    this.#tls = tls;
    this.#logger = logger;
    this.#times = { ...timesDefault, ...times };
  }

  /** How the cluster is. The first who asks waits until the members have answered. */
  async show(client: Client): Promise<Health> {
    this.#askedAtMs = this.#clock.nowMs();
    // Who logs out takes their rights along, and they may be taken away: then those of whoever looks next are used.
    const origin = this.#isRefused ? undefined : this.#members?.origin;
    if (this.#members === undefined || origin === undefined || origin.status === "closed") {
      void this.#members?.close();
      this.#isRefused = false;
      this.#members = new MemberClients(client);
    }
    this.#run ??= this.#start();
    const { record, firstLook } = this.#run;
    await firstLook;
    return { ...record.show(this.#clock.nowMs()), findings: this.#findings };
  }

  async close(): Promise<void> {
    this.#ending.abort();
    await this.#run?.ended;
  }

  #start(): Run {
    const record = new HealthRecord(this.#clock.nowMs(), this.#times.keepMs);
    const firstLook = this.#look(record);
    return { record, firstLook, ended: this.#goOn(record, firstLook) };
  }

  async #goOn(record: HealthRecord, firstLook: Promise<void>): Promise<void> {
    const { signal } = this.#ending;
    const { secondMs, everyMs, keepMs } = this.#times;
    try {
      await firstLook;
      await sleep(this.#clock, secondMs, signal);
      while (!signal.aborted && this.#clock.nowMs() - this.#askedAtMs < keepMs) {
        if (this.#members?.origin.status !== "closed") await this.#look(record);
        await sleep(this.#clock, everyMs, signal);
      }
    } catch (error) {
      // No cluster in trouble does this, but certificates that cannot be read. Whoever asks next begins anew and is told.
      if (!signal.aborted) this.#logger.log("warn", "the members cannot be asked how they are", { error });
    } finally {
      const members = this.#members;
      this.#members = undefined;
      this.#run = undefined;
      await members?.close();
    }
  }

  async #look(record: HealthRecord): Promise<void> {
    const members = this.#members!;
    const options = {
      signal: this.#ending.signal,
      tls: this.#tls,
      timeoutMs: this.#times.timeoutMs,
      clientOf: async (url: string) => members.of(url),
      knownMembers: record.report?.members,
    };
    const report = withKnownMembers(await reportCluster(members.origin, options), record.report);
    const surroundings = await this.#lookAround(report, options);
    // It ended under way: nobody fell silent.
    if (members.origin.status === "closed" && record.report !== undefined) return;
    const answering = report.members.filter(({ endpoint }) => endpoint !== undefined);
    const telling = answering.filter(({ status }) => status !== undefined);
    members.keep(new Set(telling.map(({ endpoint }) => endpoint!)));
    // Without a leader nobody else's login would do better.
    const isLeaderMissed = report.deadEndpoints.some(({ isLeaderless }) => isLeaderless);
    this.#isRefused = telling.length === 0 && answering.length > 0 && !isLeaderMissed;
    const nowMs = this.#clock.nowMs();
    const findings = judge({ report, ...surroundings });
    this.#findings = withoutThePast(findings, record.reportBefore(nowMs), report);
    record.add(report, nowMs);
  }

  /** Addresses and certificates: now and then, and when another member answers than before. */
  async #lookAround(report: ClusterReport, options: ReportOptions): Promise<Surroundings> {
    const of = report.members.map(({ id, endpoint }) => `${id} ${endpoint}`).join();
    const known = this.#surroundings;
    if (known?.of === of && this.#clock.nowMs() - known.atMs < surroundingsMs) return known;
    const surroundings = await readSurroundings(report, options);
    this.#surroundings = { ...surroundings, of, atMs: this.#clock.nowMs() };
    return surroundings;
  }
}

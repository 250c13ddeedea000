// Passwords to bcrypt's texts and back, in a thread of their own: it starts when it is first needed, works on one at a time,
// and shares nothing with the pool that the log's syncs go through.
import type { Worker } from "node:worker_threads";
import type { Clock } from "../../lib/clock.ts";
import { createDeferred } from "../../lib/deferred.ts";
import { startThread } from "../../lib/system-thread.ts";
import { ReplicaError } from "../../replica/errors.ts";
import { AccessError } from "./access-error.ts";
import { PasswordQueue, type Question } from "./password-queue.ts";
import type { PasswordAnswer, PasswordRequest } from "./password-worker.ts";

export interface PasswordsOptions {
  readonly clock: Clock;
  /** How long one takes: each step doubles it. */
  readonly cost: number;
  /** Who has waited longer is told so: its client has given up. */
  readonly timeoutMs: number;
}

/** For whom a password is looked at: the context of its call will do. */
export interface PasswordCaller {
  /** Its address and port. */
  readonly peer: string;
  readonly signal: AbortSignal;
}

const questionsMax = 1000;
/** Bcrypt looks at no more. */
const passwordBytesMax = 72;

export class Passwords {
  readonly #options: PasswordsOptions;
  readonly #queue = new PasswordQueue(questionsMax);
  #underWay: Question | undefined;
  #worker: Worker | undefined;
  #isClosed = false;
  /** A text of the usual cost that no password fits. */
  readonly #nobodys: string;

  constructor(options: PasswordsOptions) {
    this.#options = options;
    this.#nobodys = `$2a$${String(options.cost).padStart(2, "0")}$${".".repeat(53)}`;
  }

  /**
   * Bcrypt's text for a user's password.
   * @throws AccessError `password-too-long`
   * @throws ReplicaError `too-many-requests`, `timed-out`, `stopped`
   */
  async hash(user: string, password: string, caller: PasswordCaller): Promise<string> {
    if (Buffer.byteLength(password) > passwordBytesMax) throw new AccessError("password-too-long");
    return (await this.#ask({ kind: "hash", password, cost: this.#options.cost }, user, caller)) as string;
  }

  /**
   * Whether the text was made of this password. Takes as long where there is no text: nobody learns whether there is one.
   * @throws ReplicaError as {@link Passwords.hash}
   */
  async isRight(
    user: string,
    password: string,
    passwordHash: string | undefined,
    caller: PasswordCaller,
  ): Promise<boolean> {
    // One extra code unit keeps a surrogate pair at the boundary intact.
    const compared = password.slice(0, passwordBytesMax + 1);
    const request = { kind: "compare", password: compared, passwordHash: passwordHash || this.#nobodys } as const;
    return (await this.#ask(request, user, caller)) === true && Boolean(passwordHash);
  }

  #ask(request: PasswordRequest, user: string, { peer, signal }: PasswordCaller): Promise<PasswordAnswer> {
    if (this.#isClosed) throw new ReplicaError("stopped");
    const deadlineMs = this.#options.clock.nowMs() + this.#options.timeoutMs;
    const answer = createDeferred<PasswordAnswer>();
    this.#queue.add({ request, address: addressOf(peer), user, askers: [{ answer, signal, deadlineMs }] });
    this.#next();
    return answer.promise;
  }

  #next(): void {
    while (this.#underWay === undefined) {
      const question = this.#queue.shift();
      if (question === undefined) return;
      const nowMs = this.#options.clock.nowMs();
      if (question.askers.every(({ signal, deadlineMs }) => signal.aborted || deadlineMs <= nowMs)) {
        reject(question, "timed-out");
        continue;
      }
      this.#underWay = question;
      this.#startedWorker().postMessage(question.request);
    }
  }

  #startedWorker(): Worker {
    if (this.#worker !== undefined) return this.#worker;
    const worker = startThread(import.meta.url, "password-worker", {
      resourceLimits: { maxYoungGenerationSizeMb: 4 },
    });
    worker.unref();
    worker.on("message", (answer: PasswordAnswer) => {
      for (const asker of this.#underWay?.askers ?? []) asker.answer.resolve(answer);
      this.#underWay = undefined;
      this.#next();
    });
    const onGone = (): void => {
      if (this.#worker !== worker) return;
      this.#worker = undefined;
      if (this.#underWay !== undefined) reject(this.#underWay, "stopped");
      this.#underWay = undefined;
      this.#next();
    };
    worker.on("error", onGone);
    worker.on("exit", onGone);
    this.#worker = worker;
    return worker;
  }

  /** Ends the thread. Whoever waits is told. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (let next = this.#queue.shift(); next !== undefined; next = this.#queue.shift()) reject(next, "stopped");
    await this.#worker?.terminate();
  }
}

function reject({ askers }: Question, reason: "timed-out" | "stopped"): void {
  for (const { answer } of askers) answer.reject(new ReplicaError(reason));
}

const addressOf = (peer: string): string => peer.replace(/:\d+$/, "");

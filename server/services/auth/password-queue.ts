// Who waits to have a password looked at, each of which costs a tenth of a second by design. Addresses take turns, and at one
// address its users do, so that somebody who guesses does not keep the others out. The same question is worked on once: a
// hundred clients that come back with one account wait for one answer.
import type { Deferred } from "../../lib/deferred.ts";
import { ReplicaError } from "../../replica/errors.ts";
import type { PasswordAnswer, PasswordRequest } from "./password-worker.ts";

/** One that waits for the answer to a question. */
export interface Asker {
  readonly answer: Deferred<PasswordAnswer>;
  readonly signal: AbortSignal;
  /** On the process's clock. After it the client has given up. */
  readonly deadlineMs: number;
}

export interface Question {
  readonly request: PasswordRequest;
  /** Where the first asker's connection comes from, without a port. */
  readonly address: string;
  /** Whose password it is. */
  readonly user: string;
  readonly askers: Asker[];
}

interface Address {
  waiting: number;
  /** By user, the next one first. */
  readonly users: Map<string, Question[]>;
}

export class PasswordQueue {
  readonly #questionsMax: number;
  readonly #questions = new Map<string, Question>();
  /** The next one first. */
  readonly #addresses = new Map<string, Address>();

  /** @param questionsMax With more, the address that asks the most has its latest one refused. */
  constructor(questionsMax: number) {
    this.#questionsMax = questionsMax;
  }

  /** Who asks what somebody waits for already shares the answer. */
  add(question: Question): void {
    const key = keyOf(question);
    const same = this.#questions.get(key);
    if (same !== undefined) {
      same.askers.push(...question.askers);
      return;
    }
    this.#questions.set(key, question);
    let address = this.#addresses.get(question.address);
    if (address === undefined) {
      address = { waiting: 0, users: new Map() };
      this.#addresses.set(question.address, address);
    }
    address.waiting += 1;
    const ofUser = address.users.get(question.user);
    if (ofUser === undefined) address.users.set(question.user, [question]);
    else ofUser.push(question);
    if (this.#questions.size > this.#questionsMax) this.#refuseOne();
  }

  /** The next question; its address and its user go to the end of their rows. */
  shift(): Question | undefined {
    for (const [name, address] of this.#addresses) {
      this.#addresses.delete(name);
      for (const [user, questions] of address.users) {
        const question = questions.shift() as Question;
        address.users.delete(user);
        if (questions.length > 0) address.users.set(user, questions);
        address.waiting -= 1;
        if (address.waiting > 0) this.#addresses.set(name, address);
        this.#questions.delete(keyOf(question));
        return question;
      }
    }
    return undefined;
  }

  #refuseOne(): void {
    const [name, address] = largest(this.#addresses, ({ waiting }) => waiting);
    const [user, questions] = largest(address.users, ({ length }) => length);
    const refused = questions.pop() as Question;
    if (questions.length === 0) address.users.delete(user);
    address.waiting -= 1;
    if (address.waiting === 0) this.#addresses.delete(name);
    this.#questions.delete(keyOf(refused));
    for (const { answer } of refused.askers) answer.reject(new ReplicaError("too-many-requests"));
  }
}

/** The first of those with the most. There is one. */
function largest<Value>(entries: ReadonlyMap<string, Value>, sizeOf: (value: Value) => number): [string, Value] {
  let found: [string, Value] | undefined;
  for (const entry of entries) if (found === undefined || sizeOf(entry[1]) > sizeOf(found[1])) found = entry;
  return found as [string, Value];
}

/**
 * Questions are the same for the same user alone: otherwise two names that share an answer would show that neither has an
 * account.
 */
function keyOf({ request, user }: Question): string {
  return JSON.stringify([user, request]);
}

// Commands of the data-driven tests. Output is queued until a command releases it, so any order can be tested.
import assert from "node:assert/strict";
import type { ConfChange } from "../../../../server/core/raft/conf-change.ts";
import { bootstrapSnapshot } from "../../../../server/core/raft/config.ts";
import type { Message } from "../../../../server/core/raft/message.ts";
import type { MemberId } from "../../../../server/core/raft/types.ts";
import { noBytes } from "../../../../server/core/raft/types.ts";
import { argValue, argValues, hasFlag, type TestCommand } from "../../../support/datadriven.ts";
import { drawEntry, drawMessage, drawSave, drawStatus, randomId } from "./draw.ts";
import { Host } from "./host.ts";
import { entriesOf, entry } from "./rule.ts";

export class Story {
  readonly #hosts = new Map<MemberId, Host>();
  readonly #cut = new Set<string>();
  #wire: Message[] = [];

  run(command: TestCommand): string {
    const handlers: Readonly<Record<string, (command: TestCommand) => string>> = {
      members: (one) => this.#members(one),
      join: (one) => this.#join(one),
      log: (one) => this.#log(one),
      campaign: (one) => this.#outcome(one, this.#host(one).node.campaign()),
      propose: (one) => this.#outcome(one, this.#host(one).node.propose(new TextEncoder().encode(one.input))),
      change: (one) => this.#outcome(one, this.#host(one).node.proposeConfChange(parseChange(one))),
      transfer: (one) => this.#outcome(one, this.#host(one).node.transferLeader(BigInt(argValue(one, "to")))),
      read: (one) => this.#outcome(one, this.#host(one).node.readIndex()),
      tick: (one) => this.#tick(one),
      ready: (one) => this.#ready(one),
      save: (one) => this.#save(one),
      install: (one) => this.#install(one),
      apply: (one) => this.#apply(one),
      append: (one) => this.#append(one),
      deliver: (one) => this.#deliver(one, false),
      lose: (one) => this.#deliver(one, true),
      settle: (one) => this.#settle(one),
      cut: (one) => this.#isolate(one),
      heal: () => this.#done(() => this.#cut.clear()),
      crash: (one) => this.#crash(one),
      start: (one) => this.#done(() => this.#host(one).start()),
      compact: (one) => this.#done(() => this.#host(one).compact(Number(argValue(one, "to")))),
      status: (one) =>
        this.#ids(one)
          .map((id) => drawStatus(this.#hosts.get(id)!.node.status()))
          .join("\n"),
    };
    const handler = handlers[command.name];
    assert(handler !== undefined, `${command.at}: no command ${command.name}`);
    return handler(command);
  }

  /** Returns the members given as positional arguments, or all running members if there are none. */
  #ids(command: TestCommand): MemberId[] {
    const named = command.args.filter(({ key, values }) => values.length === 0 && /^\d+$/.test(key));
    if (named.length > 0) return named.map(({ key }) => BigInt(key));
    return [...this.#hosts.values()].filter((host) => host.isUp).map(({ id }) => id);
  }

  #host(command: TestCommand): Host {
    const [id] = this.#ids(command);
    const host = id === undefined ? undefined : this.#hosts.get(id);
    assert(host !== undefined, `${command.at}: no such member`);
    return host;
  }

  #done(action: () => void): string {
    action();
    return "ok";
  }

  #members(command: TestCommand): string {
    const ids = (key: string): MemberId[] => (argValues(command, key) ?? []).map((word) => BigInt(word));
    const bootstrap = bootstrapSnapshot(ids("voters"), ids("learners"));
    const raft = {
      electionTicks: Number(argValue(command, "election", "10")),
      preVote: !hasFlag(command, "no-pre-vote"),
      maxInflightMessages: Number(argValue(command, "inflight", "256")),
    };
    for (const id of [...ids("voters"), ...ids("learners")]) this.#hosts.set(id, new Host({ id, bootstrap, raft }));
    return "ok";
  }

  #join(command: TestCommand): string {
    for (const id of this.#idsOf(command)) this.#hosts.set(id, new Host({ id }));
    return "ok";
  }

  #idsOf(command: TestCommand): MemberId[] {
    return command.args.map(({ key }) => BigInt(key));
  }

  /** Gives a member a log with the given terms. */
  #log(command: TestCommand): string {
    const host = this.#host(command);
    const terms = (argValues(command, "terms") ?? []).map(Number);
    host.crash();
    host.disk.append(entriesOf(...terms));
    host.disk.hardState = { term: Number(argValue(command, "term")), vote: undefined, commit: 1 };
    host.start();
    return "ok";
  }

  /** Injects an append from a fake leader: `append 2 from=3 term=4 after=1/1 terms=(2 4) commit=1`. */
  #append(command: TestCommand): string {
    const host = this.#host(command);
    const [previousTerm, previousIndex] = argValue(command, "after").split("/").map(Number) as [number, number];
    const terms = (argValues(command, "terms") ?? []).map(Number);
    const message: Message = {
      type: "append",
      from: BigInt(argValue(command, "from")),
      to: host.id,
      term: Number(argValue(command, "term")),
      previous: { term: previousTerm, index: previousIndex },
      entries: terms.map((term, i) => entry(term, previousIndex + 1 + i)),
      commit: Number(argValue(command, "commit", "1")),
    };
    host.node.step(message);
    return this.#collect(host).join("\n");
  }

  #outcome(_command: TestCommand, outcome: object): string {
    return Object.entries(outcome)
      .map(([key, value]) => (key === "kind" ? String(value) : `${key} ${value}`))
      .join(", ");
  }

  #tick(command: TestCommand): string {
    for (let i = Number(argValue(command, "count", "1")); i > 0; i--)
      for (const id of this.#ids(command)) this.#hosts.get(id)?.node.tick();
    return "ok";
  }

  #ready(command: TestCommand): string {
    const lines: string[] = [];
    for (const id of this.#ids(command)) lines.push(...this.#collect(this.#hosts.get(id)!));
    return lines.join("\n");
  }

  /** Takes and formats a member's `Ready` output. */
  #collect(host: Host): string[] {
    const before = { saves: host.saves.length, apply: host.toApply.length, roles: host.roleStates.length };
    host.collect();
    const lines = [
      ...host.roleStates
        .slice(before.roles)
        .map(({ role, term, leader }) => `${role} t${term} leader ${leader ?? "-"}`),
      ...host.saves.slice(before.saves).map(drawSave),
      ...host.toApply.slice(before.apply).map((entry) => `commits ${drawEntry(entry)}`),
      ...host.readStates
        .splice(0)
        .map((state) => `read ${state.id} ${state.kind === "confirmed" ? `is current at ${state.index}` : "dropped"}`),
      ...host.rejections.splice(0).map(({ sequence, reason }) => `forwarded ${sequence} rejected: ${reason}`),
    ];
    return [...lines.map((line) => `${host.id} ${line}`), ...this.#send(host)];
  }

  #send(host: Host): string[] {
    const sent = host.outgoing.splice(0);
    this.#wire.push(...sent);
    return sent.map(drawMessage);
  }

  #save(command: TestCommand): string {
    const lines: string[] = [];
    for (const id of this.#ids(command)) {
      const host = this.#hosts.get(id)!;
      host.completeSaves(Number(argValue(command, "count", String(host.saves.length))));
      lines.push(...this.#send(host), ...this.#collect(host));
    }
    return lines.join("\n");
  }

  /** Installs a member's pending snapshot. */
  #install(command: TestCommand): string {
    const host = this.#host(command);
    host.install();
    return this.#collect(host).join("\n");
  }

  #apply(command: TestCommand): string {
    const lines: string[] = [];
    for (const id of this.#ids(command)) {
      const host = this.#hosts.get(id)!;
      host.applyNext();
      lines.push(...this.#collect(host));
    }
    return lines.join("\n");
  }

  /** Delivers or drops in-flight messages, filtered by `from`, `to` and `type`, and prints the resulting output. */
  #deliver(command: TestCommand, isLost: boolean): string {
    const fits = (message: Message): boolean =>
      (["from", "to", "type"] as const).every((key) => {
        const wanted = argValues(command, key);
        return wanted === undefined || wanted.includes(String(message[key]));
      });
    const chosen = this.#wire.filter(fits);
    const keep = hasFlag(command, "keep");
    if (!keep) this.#wire = this.#wire.filter((message) => !fits(message));
    for (const message of chosen) this.#arrive(message, isLost);
    return isLost ? `lost ${chosen.length}` : this.#ready({ ...command, args: [] });
  }

  #arrive(message: Message, isLost: boolean): void {
    const { from, to } = message;
    const receiver = this.#hosts.get(to);
    const arrives = !isLost && receiver?.isUp === true && !this.#cut.has(`${from}>${to}`);
    if (arrives) receiver.node.step(message);
    const sender = this.#hosts.get(from);
    if (message.type === "snapshot" && sender?.isUp === true)
      sender.node.reportSnapshot(to, arrives ? "finished" : "failed");
  }

  /** Runs saves, applies and deliveries until idle. Prints applied entries and, unless `quiet`, messages. */
  #settle(command: TestCommand): string {
    const lines: string[] = [];
    for (let round = 0; round < 1000; round++) {
      for (const host of this.#hosts.values()) {
        if (!host.isUp) continue;
        host.settle();
        this.#wire.push(...host.outgoing.splice(0));
      }
      const messages = this.#wire.splice(0);
      if (messages.length === 0) break;
      for (const message of messages) {
        const lost = this.#cut.has(`${message.from}>${message.to}`) || this.#hosts.get(message.to)?.isUp !== true;
        lines.push(`${drawMessage(message)}${lost ? " (lost)" : ""}`);
        this.#arrive(message, false);
      }
    }
    const answers = [...this.#hosts.values()].flatMap((host) =>
      host.readStates
        .splice(0)
        .map(
          (state) =>
            `${host.id} read ${state.id} ${state.kind === "confirmed" ? `is current at ${state.index}` : "dropped"}`,
        ),
    );
    return [...(hasFlag(command, "quiet") ? [] : lines), ...answers].join("\n") || "ok";
  }

  #isolate(command: TestCommand): string {
    for (const id of this.#ids(command))
      for (const other of this.#hosts.keys()) {
        this.#cut.add(`${id}>${other}`);
        this.#cut.add(`${other}>${id}`);
      }
    return "ok";
  }

  #crash(command: TestCommand): string {
    const host = this.#host(command);
    host.crash(Number(argValue(command, "saved", "0")), Number(argValue(command, "entries", "-1")));
    const { term, vote, commit } = host.disk.hardState;
    const last = host.disk.lastIndex();
    return `disk: term ${term} vote ${vote ?? "-"} commit ${commit} last ${randomId({ term: Number(host.disk.term(last)), index: last })}`;
  }
}

function parseChange(command: TestCommand): ConfChange {
  const [kind, id] = command.input.trim().split(" ");
  return { kind: kind as ConfChange["kind"], id: BigInt(id as string), context: noBytes };
}

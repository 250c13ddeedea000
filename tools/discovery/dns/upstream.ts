// Forwards queries to recursive resolvers. Each query uses a new source port and a random ID, to resist off-path
// spoofing.
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { connect, isIPv6 } from "node:net";
import { decode, encode, RECURSION_DESIRED } from "dns-packet";
import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import { isTruncated } from "./packet-writer.ts";
import { MessageReader, prefixed } from "./tcp-messages.ts";

export interface UpstreamServer {
  readonly host: string;
  readonly port: number;
}

/** Timeout for one server, after which the next is tried. */
const responseTimeoutMs = 2_000;
const maxQuestions = 1_000;

export class Upstream {
  readonly #servers: readonly UpstreamServer[];
  readonly #clock: Clock;
  readonly #ending = new AbortController();
  #inFlight = 0;

  constructor(servers: readonly UpstreamServer[], clock: Clock) {
    this.#servers = servers;
    this.#clock = clock;
  }

  /**
   * Forwards a query and returns the response with the original ID, or `undefined` if no server responds. Tries the
   * next server after a timeout or a server error.
   */
  async forward(query: Buffer, isTcp: boolean): Promise<Buffer | undefined> {
    if (this.#inFlight >= maxQuestions) return undefined;
    this.#inFlight += 1;
    try {
      const sent = Buffer.from(query);
      sent.writeUInt16BE(randomInt(0x1_0000), 0);
      let answer: Buffer | undefined;
      for (const server of this.#servers) {
        if (this.#ending.signal.aborted) return undefined;
        answer = (await this.#queryServer(server, sent, isTcp)) ?? answer;
        if (answer !== undefined && !isServerError(answer)) break;
      }
      if (answer === undefined) return undefined;
      const returned = Buffer.from(answer);
      query.copy(returned, 0, 0, 2);
      return returned;
    } finally {
      this.#inFlight -= 1;
    }
  }

  /** Resolves a hostname. Returns an empty array if it has no addresses, and `undefined` if the lookup fails. */
  async resolve(name: string, type: "A" | "AAAA"): Promise<readonly string[] | undefined> {
    const query = encode({ type: "query", flags: RECURSION_DESIRED, questions: [{ name, type }] });
    const short = await this.forward(query, false);
    const answer = short !== undefined && isTruncated(short) ? ((await this.forward(query, true)) ?? short) : short;
    if (answer === undefined || isServerError(answer)) return undefined;
    try {
      const { answers = [] } = decode(answer);
      return answers.flatMap((record) => (record.type === type ? [record.data] : []));
    } catch {
      return undefined;
    }
  }

  close(): void {
    this.#ending.abort();
  }

  async #queryServer(server: UpstreamServer, query: Buffer, isTcp: boolean): Promise<Buffer | undefined> {
    const { promise, resolve } = Promise.withResolvers<Buffer | undefined>();
    const onFailed = (): void => resolve(undefined);
    const take = (answer: Buffer): void => {
      if (isAnswerTo(answer, query)) resolve(answer);
    };
    const stop = isTcp ? queryOverTcp(server, query, take, onFailed) : queryOverUdp(server, query, take, onFailed);
    return (await waitAtMost(this.#clock, promise, responseTimeoutMs, this.#ending.signal).finally(stop))?.value;
  }
}

/** Whether the RCODE is SERVFAIL, NOTIMP or REFUSED, none of which proves that the name is absent. */
const isServerError = (answer: Buffer): boolean => [2, 4, 5].includes(answer[3]! & 0x0f);

/** Whether a packet is a response with the query's ID and question, compared case-insensitively. */
function isAnswerTo(answer: Buffer, query: Buffer): boolean {
  if (answer.length < 12 || answer.readUInt16BE(0) !== query.readUInt16BE(0) || (answer[2]! & 0x80) === 0) return false;
  let end = 12;
  while (end < query.length && query[end] !== 0) end += query[end]! + 1;
  const question = (bytes: Buffer): string => bytes.toString("latin1", 12, end + 5).toLowerCase();
  return question(answer) === question(query);
}

type Exchange = (
  server: UpstreamServer,
  query: Buffer,
  take: (answer: Buffer) => void,
  onFailed: () => void,
) => () => void;

const queryOverUdp: Exchange = ({ host, port }, query, take, onFailed) => {
  const socket = createSocket(isIPv6(host) ? "udp6" : "udp4");
  let isOpen = true;
  socket.on("error", onFailed);
  socket.once("connect", () => {
    if (isOpen) socket.send(query);
  });
  // A connected socket ignores datagrams from other sources. Do not pass a callback: it would receive failures instead
  // of the "error" event.
  socket.connect(port, host);
  socket.on("message", take);
  return () => {
    if (isOpen) socket.close();
    isOpen = false;
  };
};

const queryOverTcp: Exchange = ({ host, port }, query, take, onFailed) => {
  const socket = connect(port, host, () => socket.write(prefixed(query)));
  const reader = new MessageReader(take);
  socket
    .on("data", (bytes: Buffer) => reader.read(bytes))
    .on("error", onFailed)
    .on("end", onFailed);
  return () => socket.destroy();
};

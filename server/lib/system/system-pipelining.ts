// Node.js parses and starts all the HTTP/1.1 requests that have arrived on a connection without yielding, even thousands.
import { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import type { Clock } from "../clock.ts";

const maxRequestsPerTurn = 16;

/** Closes a connection that pipelines so many requests that it would stall the event loop. */
export class PipeliningLimit {
  /** For the server's option of that name. Unlike the request listener, it also sees the requests that Node.js rejects itself. */
  readonly IncomingMessage: typeof IncomingMessage;
  readonly #clock: Clock;
  /** The number of requests that were parsed in this turn of the event loop. */
  readonly #turnRequests = new Map<Socket, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
    const count = (socket: Socket): void => this.#count(socket);
    this.IncomingMessage = class extends IncomingMessage {
      constructor(socket: Socket) {
        super(socket);
        count(socket);
      }
    };
  }

  /**
   * Whether a response must wait for the next turn. A busy turn can poll a socket many times, and a client that does not
   * pipeline must not reach the limit.
   */
  mustYield(socket: Socket): boolean {
    return (this.#turnRequests.get(socket) ?? 0) > 1;
  }

  #count(socket: Socket & { parser?: { onIncoming: () => number } }): void {
    if (this.#turnRequests.size === 0) this.#clock.nextTurn(() => this.#turnRequests.clear());
    const requests = (this.#turnRequests.get(socket) ?? 0) + 1;
    this.#turnRequests.set(socket, requests);
    if (requests <= maxRequestsPerTurn) return;
    // Closing the socket does not stop the parser, and no documented method does. For llhttp, 2 means that no HTTP follows.
    if (socket.parser) socket.parser.onIncoming = () => 2;
    socket.destroy();
  }
}

// Node.js parses and starts all the HTTP/1.1 requests that have arrived on a connection without yielding, even thousands.
import { IncomingMessage } from "node:http";
import type { Socket } from "node:net";
import { systemClock } from "../time/system-clock.ts";
import { nextTurn } from "../time/timers.ts";

const maxRequestsPerTurn = 16;

/**
 * Closes a connection that pipelines so many requests that it would stall the event loop. It takes no clock, because
 * node:http parses in the turns of the real event loop.
 */
export class PipeliningLimit {
  /** For the server's option of that name. Unlike the request listener, it also sees the requests that Node.js rejects itself. */
  readonly IncomingMessage: typeof IncomingMessage;
  /** The number of requests that were parsed in this turn of the event loop. */
  readonly #turnRequests = new Map<Socket, number>();

  constructor() {
    const count = (socket: Socket): void => this.#count(socket);
    this.IncomingMessage = class extends IncomingMessage {
      constructor(socket: Socket) {
        super(socket);
        count(socket);
      }
    };
  }

  /**
   * Call before a response. It delays all but the first of a turn, because a busy turn can poll a socket many times, and a
   * client that does not pipeline must not reach the limit.
   */
  async beforeResponse(socket: Socket): Promise<void> {
    if ((this.#turnRequests.get(socket) ?? 0) > 1) await nextTurn(systemClock);
  }

  #count(socket: Socket & { parser?: { onIncoming: () => number } }): void {
    if (this.#turnRequests.size === 0) systemClock.nextTurn(() => this.#turnRequests.clear());
    const requests = (this.#turnRequests.get(socket) ?? 0) + 1;
    this.#turnRequests.set(socket, requests);
    if (requests <= maxRequestsPerTurn) return;
    // Closing the socket does not stop the parser, and no documented method does. For llhttp, 2 means that no HTTP follows.
    if (socket.parser) socket.parser.onIncoming = () => 2;
    socket.destroy();
  }
}

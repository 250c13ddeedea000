// How a connection between members ends in order: with an answer, after which nothing is expected.
import type { Socket } from "node:net";
import type { Clock } from "../lib/clock.ts";

/** Time for the other side to read the answer and close. */
const lingerMs = 5000;

/** Says `text` and closes. A socket that nobody reads would not notice that the other side has closed, and stay. */
export function endWith(socket: Socket, text: string, clock: Clock): void {
  const timer = clock.setTimer(lingerMs, () => socket.destroy());
  socket.once("close", () => timer.cancel());
  socket.end(text);
  socket.resume();
}

// Closes a peer connection gracefully after a final response.
import type { Socket } from "node:net";
import type { Clock } from "../lib/clock.ts";

/** Time for the peer to read the response and close its side. */
const lingerMs = 5000;

/** Sends `text` and closes the socket. Keeps reading, because a paused socket would never see the peer's FIN. */
export function endWith(socket: Socket, text: string, clock: Clock): void {
  const timer = clock.setTimer(lingerMs, () => socket.destroy());
  socket.once("close", () => timer.cancel());
  socket.end(text);
  socket.resume();
}

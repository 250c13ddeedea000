// Reports a certificate rejection to the client in its application protocol, because Node.js cannot send a TLS alert
// after the handshake.
import type { TLSSocket } from "node:tls";
import { putUint32 } from "../../../lib/bytes/wire-put.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { putFrameHeader } from "../frame-writer.ts";
import { errorCode, frameHeaderBytes, frameType } from "../http2-constants.ts";

/** Time for the client to read the response and close the connection. */
const lingerMs = 1000;

/** Sends `reason` and closes the connection. Data from the client is discarded. */
export function rejectConnection(socket: TLSSocket, reason: string, clock: Clock): void {
  const text = rejectionResponse(socket.alpnProtocol, reason, clock);
  if (text === undefined) {
    socket.destroy();
    return;
  }
  const timer = clock.setTimer(lingerMs, () => socket.destroy());
  socket.once("close", () => timer.cancel());
  socket.end(text);
  // Drain the socket: closing with unread data sends RST, and the client may lose our response.
  socket.resume();
}

function rejectionResponse(protocol: string | false | null, reason: string, clock: Clock): string | Buffer | undefined {
  if (protocol === "http/1.1") {
    const body = `${reason}\n`;
    const head = ["HTTP/1.1 403 Forbidden", "content-type: text/plain; charset=utf-8", "connection: close"];
    // The date lets a client tell a wrong clock from an expired certificate.
    const date = `date: ${new Date(clock.wallMs()).toUTCString()}`;
    return [...head, date, `content-length: ${Buffer.byteLength(body)}`, "", body].join("\r\n");
  }
  if (protocol !== "h2") return undefined;
  // An empty SETTINGS frame, which must come first, followed by GOAWAY with the reason as debug data.
  const debugText = Buffer.from(reason);
  const frames = Buffer.alloc(frameHeaderBytes * 2 + 8 + debugText.length);
  putFrameHeader(frames, 0, 0, frameType.settings, 0, 0);
  putFrameHeader(frames, frameHeaderBytes, 8 + debugText.length, frameType.goaway, 0, 0);
  putUint32(frames, frameHeaderBytes * 2 + 4, errorCode.inadequateSecurity);
  debugText.copy(frames, frameHeaderBytes * 2 + 8);
  return frames;
}

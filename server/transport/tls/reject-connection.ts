// Tells a client that came through the TLS handshake, and is not let in all the same, why: in the protocol that it wants
// to speak. TLS has an alert for it, which Node.js does not send.
import type { TLSSocket } from "node:tls";
import type { Clock } from "../../lib/clock.ts";
import { putUint32 } from "../../lib/wire-put.ts";
import { putFrameHeader } from "../frame-writer.ts";
import { errorCode, frameHeaderBytes, frameType } from "../http2-constants.ts";

/** Time for the client to read it and close. */
const lingerMs = 1000;

/** Says `reason` and closes. Nothing that the client says is looked at. */
export function rejectConnection(socket: TLSSocket, reason: string, clock: Clock): void {
  const text = rejectionResponse(socket.alpnProtocol, reason);
  if (text === undefined) {
    socket.destroy();
    return;
  }
  const timer = clock.setTimer(lingerMs, () => socket.destroy());
  socket.once("close", () => timer.cancel());
  socket.end(text);
  // What comes must be read, or the kernel would take back what was said.
  socket.resume();
}

function rejectionResponse(protocol: string | false | null, reason: string): string | Buffer | undefined {
  if (protocol === "http/1.1") {
    const body = `${reason}\n`;
    const head = ["HTTP/1.1 403 Forbidden", "content-type: text/plain; charset=utf-8", "connection: close"];
    return [...head, `content-length: ${Buffer.byteLength(body)}`, "", body].join("\r\n");
  }
  if (protocol !== "h2") return undefined;
  // Empty SETTINGS, which must come first, and GOAWAY, whose text is for people.
  const debugText = Buffer.from(reason);
  const frames = Buffer.alloc(frameHeaderBytes * 2 + 8 + debugText.length);
  putFrameHeader(frames, 0, 0, frameType.settings, 0, 0);
  putFrameHeader(frames, frameHeaderBytes, 8 + debugText.length, frameType.goaway, 0, 0);
  putUint32(frames, frameHeaderBytes * 2 + 4, errorCode.inadequateSecurity);
  debugText.copy(frames, frameHeaderBytes * 2 + 8);
  return frames;
}

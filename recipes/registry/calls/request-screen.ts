// Adds the intent to the bytes of an HTTP/1.1 request, and recognizes its rejection. An agent cannot set a header instead:
// the client has serialized the request before an instance is picked.
import type { Socket } from "node:net";
import { intentHeader, rejectionHeader } from "./intended-instance.ts";

const continueResponse = "HTTP/1.1 100 Continue\r\n\r\n";
/** A gateway may forward the header that it has received. */
const forwardedIntent = new RegExp(`\r\n${intentHeader}:[^\r]*`, "gi");

/** `start` is the first write of a request, which has the request line and all headers of the application. */
export function withIntent(start: Buffer, intent: string): Buffer {
  const blankLine = start.indexOf("\r\n\r\n");
  const headEnd = blankLine < 0 ? start.length : blankLine + 2;
  const head = start.toString("latin1", 0, headEnd);
  const lineEnd = head.indexOf("\r\n");
  if (!head.slice(0, lineEnd).endsWith(" HTTP/1.1")) return start;
  const headers = head.slice(lineEnd).replace(forwardedIntent, "");
  const changed = `${head.slice(0, lineEnd)}\r\n${intentHeader}: ${intent}${headers}`;
  const result = Buffer.allocUnsafe(changed.length + start.length - headEnd);
  start.copy(result, result.write(changed, "latin1"), headEnd);
  return result;
}

/**
 * Calls `onRejected` if the first response on `socket` is a rejection, before other listeners get its bytes. Node.js
 * sends `100 Continue` ahead of the guard.
 */
export function onRejection(socket: Socket, intent: string, onRejected: () => void): void {
  socket.prependOnceListener("data", (chunk: Buffer) => {
    const offset =
      chunk.toString("latin1", 0, continueResponse.length) === continueResponse ? continueResponse.length : 0;
    if (offset === chunk.length) return onRejection(socket, intent, onRejected);
    const isStatus = chunk.toString("latin1", offset, offset + 13) === "HTTP/1.1 421 ";
    if (isStatus && chunk.includes(`\r\n${rejectionHeader}: ${intent}\r\n`)) onRejected();
  });
}

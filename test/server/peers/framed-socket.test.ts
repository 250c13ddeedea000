// Malformed bytes from a peer close its connection. An error of the local handler is not a connection error.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { InvariantError } from "../../../lib/assert.ts";
import { ByteWriter } from "../../../server/peers/byte-buffer.ts";
import { FramedSocket, type FrameKind, frameKinds } from "../../../server/peers/framed-socket.ts";
import { encodeHello } from "../../../server/peers/hello.ts";
import { writeRequest } from "../../../server/peers/message-codec.ts";
import { acceptedVersions } from "../../support/peer-versions.ts";
import { waitFor } from "../../support/wait.ts";
import { openEnd } from "./end.ts";

function frameOf(kind: FrameKind, writePayload: (writer: ByteWriter) => void = () => undefined): Buffer {
  const writer = new ByteWriter();
  writer.uint32(0);
  writer.uint32(0);
  writer.byte(frameKinds[kind]);
  writePayload(writer);
  writer.patchUint32(0, writer.length - 8);
  writer.patchUint32(4, writer.checksum(8));
  return writer.take();
}

/** Sends the handshake and `frames` in one write. */
function dialWith(url: string, frames: Buffer): Socket {
  const ids = { clusterId: 7n, from: 2n, to: 1n, directoryId: 2n, historyId: 0n };
  const socket = connect(Number(new URL(url).port), "127.0.0.1");
  socket.write(
    Buffer.concat([
      Buffer.from(encodeHello({ purpose: "stream", ...ids, peerUrls: [], versions: acceptedVersions })),
      frames,
    ]),
  );
  return socket;
}

test("an error thrown by the frame handler propagates instead of closing the connection", () => {
  for (const error of [new InvariantError("broken"), new TypeError("a bug")]) {
    const socket = new PassThrough();
    new FramedSocket(socket as unknown as Socket, Buffer.alloc(0), {
      onFrame: () => {
        throw error;
      },
      onClosed: (reason) => assert.fail(`closed with ${reason}`),
    });
    assert.throws(() => socket.emit("data", frameOf("ping")), error);
  }
});

test("malformed frames only close their connection", async (t) => {
  const end = await openEnd(1n, () => assert.fail("a malformed message was delivered"));
  t.after(end.close);
  const hashRequest = (revision: number): Buffer =>
    frameOf("request", (writer) => {
      writer.uint32(1);
      writeRequest(writer, { kind: "key-hash", revision });
    });
  for (const frame of [
    Buffer.alloc(8),
    Buffer.alloc(8, 0xff),
    frameOf("ping").fill(0, 4, 8),
    frameOf("messages", (writer) => writer.byte(200)),
    frameOf("messages", (writer) => writer.byte(0)),
    frameOf("request"),
    hashRequest(Number.NaN),
    hashRequest(1.5),
  ]) {
    await once(dialWith(end.peerUrls[0]!, frame).resume(), "close");
  }
});

test("a frame that arrives together with the handshake is served", async (t) => {
  const end = await openEnd(1n, () => undefined);
  t.after(end.close);
  const socket = dialWith(end.peerUrls[0]!, frameOf("ping"));
  t.after(() => socket.destroy());
  const chunks: Buffer[] = [];
  socket.on("data", (chunk: Buffer) => chunks.push(chunk));
  // The pong's kind follows the handshake line and the frame header, and its payload is the peer's clock.
  await waitFor("the pong", () => {
    const bytes = Buffer.concat(chunks);
    return bytes[bytes.indexOf("\n") + 9] === frameKinds.pong;
  });
});

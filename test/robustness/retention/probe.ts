// Preloaded into a process under measurement. Responds to each connection to DIR/PID.sock with the bytes that the process
// retains: V8's heap, and everything from malloc, which includes buffers and OpenSSL's objects.
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { getHeapSpaceStatistics } from "node:v8";
import { isMainThread } from "node:worker_threads";

const dir = new URL(import.meta.url).searchParams.get("dir")!;

if (isMainThread) {
  const mallocUsage: () => number = createRequire(import.meta.url)(join(dir, "malloc-usage.node"));
  const server = createServer(async (socket) => {
    // Native objects are freed by callbacks after a collection, and may hold the last reference to others.
    globalThis.gc!();
    await setImmediate();
    globalThis.gc!();
    // Any allocation before this line would count as a whole page. Compiled code is omitted.
    const spaces = getHeapSpaceStatistics().filter(({ space_name }) => !space_name.startsWith("code"));
    socket.end(String(spaces.reduce((sum, { space_used_size }) => sum + space_used_size, mallocUsage())));
  });
  server.listen(join(dir, `${process.pid}.sock`)).unref();
}

// Allocates loopback ports for servers that need a fixed address, including across restarts.
//
// An ephemeral port is not safe: while the server is not listening, the kernel may assign it to an outgoing connection
// or to another test. Ports therefore come from below the ephemeral range, in blocks. A process claims a block by
// listening on its first port until it exits.
import { readFileSync } from "node:fs";
import { createServer, type Server } from "node:net";

const firstPort = 10_240;
const blockPorts = 64;
const outgoingFromDefault = 32_768;

/** The unallocated part of the current block: [next, end). */
let next = 0;
let end = 0;

/** Returns unused ports that no other call, in any running process, has returned. */
export async function freePorts(count: number): Promise<readonly number[]> {
  const ports: number[] = [];
  while (ports.length < count) {
    if (next === end) await claimBlock();
    else {
      const port = next++;
      const server = await listenAt(port);
      if (server === undefined) continue;
      await new Promise((resolve) => server.close(resolve));
      ports.push(port);
    }
  }
  return ports;
}

/** The pending claim, shared by concurrent calls. */
let claiming: Promise<void> | undefined;

function claimBlock(): Promise<void> {
  claiming ??= claim().finally(() => {
    claiming = undefined;
  });
  return claiming;
}

async function claim(): Promise<void> {
  const blocks = Math.floor((outgoingFrom() - firstPort) / blockPorts);
  const start = Math.floor(Math.random() * blocks);
  for (let i = 0; i < blocks; i++) {
    const first = firstPort + ((start + i) % blocks) * blockPorts;
    const guard = await listenAt(first);
    if (guard === undefined) continue;
    // This listener is the claim, so it stays open. It must not keep the process alive.
    guard.on("connection", (socket) => socket.destroy()).unref();
    next = first + 1;
    end = first + blockPorts;
    return;
  }
  throw new Error(`no block of ${blockPorts} ports is free between ${firstPort} and ${outgoingFrom()}`);
}

/** Returns the start of the ephemeral port range. */
function outgoingFrom(): number {
  try {
    const [low] = readFileSync("/proc/sys/net/ipv4/ip_local_port_range", "utf8").split(/\s+/);
    const port = Number(low);
    // Use the default if too few ports are left below the configured range.
    return port >= firstPort + 64 * blockPorts ? port : outgoingFromDefault;
  } catch {
    // Not Linux.
    return outgoingFromDefault;
  }
}

/** Listens on `port`. Returns undefined if that fails. */
function listenAt(port: number): Promise<Server | undefined> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once("error", () => resolve(undefined));
    server.listen({ port, host: "127.0.0.1", exclusive: true }, () => resolve(server));
  });
}

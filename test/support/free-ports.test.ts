import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";
import { freePorts } from "./free-ports.ts";
import { launchNode } from "./process.ts";

const program = new URL("./free-ports.ts", import.meta.url).href;

/** Allocates ports in a child process, which holds its port block until `end()` is called. */
async function takeElsewhere(count: number): Promise<{ readonly ports: readonly number[]; end(): Promise<void> }> {
  const script = `const { freePorts } = await import(${JSON.stringify(program)});
    console.log((await freePorts(${count})).join());
    for await (const _ of process.stdin);`;
  const child = launchNode(["--input-type=module", "-e", script], { stdin: "pipe" });
  await child.waitForOutput("\n");
  return {
    ports: child.stdout.trim().split(",").map(Number),
    end: async () => {
      child.child.stdin!.end();
      await child.exited;
    },
  };
}

test("ports are unique within and across processes", async () => {
  const others = await Promise.all(Array.from({ length: 4 }, () => takeElsewhere(100)));
  const own = (await Promise.all([freePorts(50), freePorts(50), freePorts(1)])).flat();
  await Promise.all(others.map((other) => other.end()));
  const all = [...own, ...others.flatMap(({ ports }) => ports)];
  assert.equal(all.length, 501);
  assert.equal(new Set(all).size, 501);
});

test("a port in use is skipped", async () => {
  const [port] = (await freePorts(1)) as [number];
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(port + 1, "127.0.0.1", resolve));
  const ports = await freePorts(3);
  assert(!ports.includes(port + 1));
  await new Promise((resolve) => server.close(resolve));
});

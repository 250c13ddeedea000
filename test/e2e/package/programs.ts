// A small user program in variants for each module system, test runner and compiler. It connects, writes, locks,
// watches and exits.

export const packages = ["quorate", "quorate-client"] as const;
export type PackageName = (typeof packages)[number];

/** The environment variable that holds the server's endpoint. */
export const endpointVariable = "QUORATE_ENDPOINT";

const names = "{ connect, IndeterminateError, Mutex, op }";
/** Split up, so that import scanners do not mistake these strings for imports of this file. */
const from = (specifier: string): string => `${"from"} ${JSON.stringify(specifier)}`;

export const importLine = (name: PackageName): string => `import ${names} ${from(name)};\n`;
export const requireLine = (name: PackageName): string => `const ${names} = require(${JSON.stringify(name)});\n`;

/** The body of an async function. It is valid as JavaScript and as strict TypeScript. */
export const work = `
  const client = await connect(process.env[${JSON.stringify(endpointVariable)}] ?? "");
  const key = "greetings/" + process.pid;
  const { revision } = await client.kv.put(key, "hello");
  await new Mutex(client, "locks/" + key).runExclusive(async (lock) => {
    await lock.commit(client.txn().then(op.put(key, "goodbye")));
  });
  let seen = "";
  for await (const batch of client.watch(key, { startRevision: revision })) {
    for (const event of batch.events) if (event.type === "put") seen += event.kv.value + " ";
    if (seen.length >= 14) break;
  }
  if (seen !== "hello goodbye ") throw new Error("seen: " + seen);
  await client.close();
  if (new IndeterminateError("lost").outcome !== "unknown") throw new Error("errors have no outcome");
`;

export const mainFunction = `async function main() {${work}}\n`;
export const program = `${mainFunction}main().then(() => console.log("done"), (error) => { console.error(error); process.exitCode = 1; });
`;

/** Checks that `import` and `require` of every entry point return the same classes. */
export const identities = (name: PackageName): string => `
const assert = require("node:assert");
const all = require(${JSON.stringify(name)});
const sdk = require(${JSON.stringify(`${name}/sdk`)});
const recipes = require(${JSON.stringify(`${name}/recipes`)});
assert.strictEqual(all.ClientError, sdk.ClientError);
assert.strictEqual(all.Mutex, recipes.Mutex);
assert.deepStrictEqual(Object.keys(all).sort(), [...new Set([...Object.keys(sdk), ...Object.keys(recipes)])].sort());
(async () => {
  for (const entry of ["", "/sdk", "/recipes"]) {
    const imported = await import(${JSON.stringify(name)} + entry);
    const required = require(${JSON.stringify(name)} + entry);
    const names = Object.keys(required).filter((key) => key !== "default" && key !== "module.exports");
    assert(names.length > 20);
    for (const key of names) assert.strictEqual(imported[key], required[key], key);
  }
  console.log("done");
})();
`;

/** Uses important types, so that a wrong or missing declaration fails to compile. */
export const typedProgram = (name: PackageName): string => `${importLine(name)}
import type { KeyValue, WatchBatch } ${from(`${name}/sdk`)};
import { type Endpoint, HeldLock, Registry, Session } ${from(`${name}/recipes`)};
${program}
export const text = (entry: KeyValue<string>): string => entry.value;
export const revisionOf = (batch: WatchBatch<string>): bigint => batch.revision;
export const isHeld = (lock: unknown): boolean => lock instanceof HeldLock && lock.signal.aborted === false;
export const addressOf = (endpoint: Endpoint): string => endpoint.address;
// @ts-expect-error A declaration that could not be found would be any, and everything would compile.
export const wrong: number = new IndeterminateError("lost").code;
export const classes = [Registry, Session];
`;

// One small program, written as the readers of the packages would write it: for each kind of module, test runner and
// compiler. It connects, writes, locks and watches, and ends by itself.

export const packages = ["quorate", "quorate-client"] as const;
export type PackageName = (typeof packages)[number];

/** The member that the programs talk to. */
export const endpointVariable = "QUORATE_ENDPOINT";

const names = "{ connect, IndeterminateError, Mutex, op }";
/** In two parts, so that nobody takes a program's imports for those of this file. */
const from = (specifier: string): string => `${"from"} ${JSON.stringify(specifier)}`;

export const importLine = (name: PackageName): string => `import ${names} ${from(name)};\n`;
export const requireLine = (name: PackageName): string => `const ${names} = require(${JSON.stringify(name)});\n`;

/** What is done, as the inside of an async function. Valid JavaScript and, strictly, TypeScript. */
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

/** Whichever way a class is asked for in one process, it is the same. */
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

/** Types that matter, used so that a wrong or missing declaration does not compile. */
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

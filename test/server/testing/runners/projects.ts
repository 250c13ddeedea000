// Sample projects, one per test runner setup. Each starts a server, expires a lease and exits.

export interface Project {
  readonly name: string;
  /** The packages to install, pinned to tested versions. */
  readonly packages: readonly string[];
  readonly files: { readonly [path: string]: string };
  readonly command: readonly string[];
  readonly environment?: { readonly [name: string]: string };
}

const sdk = JSON.stringify("quorate-client");
const testing = JSON.stringify("quorate/testing");
const imports = `import { connect } from ${sdk};\nimport { startTestServer } from ${testing};\n`;
const importsLater = `
  const { connect } = await import(${sdk});
  const { startTestServer } = await import(${testing});`;

/** As the guide says, these must stay real, because grpc-js needs them. */
const jestFakes = `{ doNotFake: ["setImmediate", "nextTick"] }`;

/**
 * @param check Wraps a boolean expression in the runner's assertion.
 * @param fakes The name of the runner's object that installs fake timers.
 */
const body = (check: (condition: string) => string, fakes?: string): string => `
  const server = await startTestServer();
  const client = await connect({ endpoints: server.endpoint });
  ${fakes === undefined ? "" : `${fakes}.useFakeTimers(${fakes === "jest" ? jestFakes : ""});`}
  try {
    const { id } = await client.lease.grant({ ttl: "10s" });
    await client.kv.put("worker/1", "here", { leaseId: id });
    ${check('(await client.kv.get("worker/1"))?.value === "here"')};
    await server.advance("10s");
    ${check('(await client.kv.get("worker/1")) === undefined')};
  } finally {
    ${fakes === undefined ? "" : `${fakes}.useRealTimers();`}
    await client.close();
    await server.close();
  }
`;
const asserted = body((condition) => `assert(${condition})`);
const expected = (fakes?: string): string => body((condition) => `expect(${condition}).toBe(true)`, fakes);
const tests = (...codes: readonly string[]): string =>
  codes.map((code, index) => `test("test ${index + 1}", async () => {${code}});\n`).join("");

const jest = "jest@30.5.2";
/** Jest loads ES modules through a Node API that requires a flag. */
const withModules = { NODE_OPTIONS: "--experimental-vm-modules" };

export const projects: readonly Project[] = [
  {
    name: "node:test, ES modules",
    packages: [],
    files: {
      "package.json": `{ "type": "module" }`,
      "server.test.js": `import assert from "node:assert";\nimport { test } from "node:test";\n${imports}${tests(asserted, asserted)}`,
    },
    command: ["node", "--test"],
  },
  {
    name: "node:test, CommonJS",
    packages: [],
    files: {
      "package.json": `{ "type": "commonjs" }`,
      "server.test.js":
        `const assert = require("node:assert");\nconst { test } = require("node:test");\n` +
        `const { connect } = require(${sdk});\nconst { startTestServer } = require(${testing});\n${tests(asserted, asserted)}`,
    },
    command: ["node", "--test"],
  },
  {
    name: "Vitest",
    packages: ["vitest@5.1.2"],
    files: {
      "package.json": `{ "type": "module" }`,
      "server.test.ts":
        `import { expect, test, vi } from "vitest";\n${imports}${tests(expected(), expected("vi"))}` +
        `test("with await using", async () => {\n  await using server = await startTestServer();\n` +
        `  await using client = await connect(server.endpoint);\n  await client.kv.put("a", "b");\n});\n`,
    },
    command: ["vitest", "run"],
  },
  {
    name: "Jest, ES modules",
    packages: [jest],
    files: {
      "package.json": `{ "type": "module" }`,
      "jest.config.js": `export default { transform: {} };`,
      "server.test.js": `import { jest } from "@jest/globals";\n${imports}${tests(expected(), expected("jest"))}`,
    },
    command: ["jest"],
    environment: withModules,
  },
  {
    name: "Jest with ts-jest, CommonJS",
    packages: [jest, "ts-jest@29.4.16", "typescript@5.9.3", "@types/jest@30.0.1", "@types/node@26.6.13"],
    files: {
      "package.json": `{ "type": "commonjs" }`,
      "jest.config.js": `module.exports = { preset: "ts-jest" };`,
      // With other module settings, TypeScript compiles `import()` to `require()`.
      "tsconfig.json": JSON.stringify({
        compilerOptions: { module: "nodenext", isolatedModules: true, strict: true, types: ["jest", "node"] },
      }),
      "server.test.ts": tests(...[expected(), expected("jest")].map((code) => `${importsLater}${code}`)),
    },
    command: ["jest"],
    environment: withModules,
  },
];

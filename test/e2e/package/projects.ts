// Sample user projects. Each runs or compiles the program in programs.ts.
import {
  fastifyProgram,
  identities,
  importLine,
  nestProgram,
  portabilityProgram,
  program,
  requireLine,
  typedProgram,
  work,
} from "./programs.ts";

export interface Project {
  readonly name: string;
  /** Dependencies, at the versions that were tested. */
  readonly packages: readonly string[];
  readonly files: { readonly [path: string]: string };
  readonly command: readonly string[];
}

const json = JSON.stringify;
const nodeTypes = "@types/node@26.6.13";
const jest = "jest@30.5.2";
/** The latest releases that ts-jest supports, and that accept `moduleResolution: node10`. */
const [compilerForJest, nodeTenCompiler] = ["typescript@6.0.3", "typescript@5.9.3"];

const webpack = "webpack@5.114.6";

/** A program of which one part imports the package and another requires it. */
const mixed: Project["files"] = {
  "part.cjs": `module.exports = require("quorate-client");`,
  "entry.mjs": `${importLine}import part ${"from"} "./part.cjs";
    if (part.Mutex !== Mutex || part.connect !== connect) throw new Error("there are two copies");
    console.log(typeof op, typeof IndeterminateError);`,
};

const jestTest = `test("works", async () => {${work}});
`;

/** Uses `quorate/testing` with the client. */
const memberTest = `test("works with a member of its own", async () => {
  const server = await startTestServer();
  const client = await connect(server.endpoint);
  await new Mutex(client, "locks/a").runExclusive(() => client.kv.put("a", "b"));
  expect((await client.kv.get("a"))?.value).toBe("b");
  await client.close();
  await server.close();
});
`;
const requireTesting = `const { startTestServer } = require("quorate/testing");\n`;
const importTesting = `import { startTestServer } ${"from"} "quorate/testing";\n`;

const runners: readonly Project[] = [
  {
    name: "Jest, CommonJS",
    packages: [jest],
    files: {
      "jest.config.js": "module.exports = {};",
      "works.test.js": requireLine + requireTesting + jestTest + memberTest,
    },
    command: ["jest"],
  },
  {
    name: "Jest with ts-jest, CommonJS, moduleResolution node10",
    packages: [jest, "ts-jest@29.4.16", nodeTenCompiler, "@types/jest@30.0.1", nodeTypes],
    files: {
      "jest.config.js": `module.exports = { preset: "ts-jest" };`,
      "tsconfig.json": json({
        compilerOptions: { module: "commonjs", moduleResolution: "node10", target: "es2022", strict: true },
      }),
      "works.test.ts": importLine + importTesting + jestTest + memberTest,
    },
    command: ["jest"],
  },
  {
    name: "Jest with Babel, import made require",
    packages: [jest, "@babel/core@8.1.10", "@babel/preset-env@8.1.5"],
    files: {
      "jest.config.js": "module.exports = {};",
      "babel.config.js": `module.exports = { presets: [["@babel/preset-env", { targets: { node: "current" } }]] };`,
      "works.test.js": `${importLine}${jestTest}`,
    },
    command: ["jest"],
  },
  {
    name: "bundled by webpack, each class once",
    packages: [webpack],
    files: {
      ...mixed,
      "build.cjs": `const options = { mode: "development", target: "node", entry: "./entry.mjs",
          output: { path: __dirname + "/out", filename: "bundle.cjs" } };
        require("webpack")(options, (error, result) => {
          if (error || result.hasErrors()) throw error ?? new Error(result.toString());
          require("./out/bundle.cjs");
        });`,
    },
    command: ["node", "build.cjs"],
  },
];

/** One set of packages, so that CI installs only once. */
const tools = ["bun@1.5.0", "deno@2.9.11", "esbuild@0.28.2", "vite@8.4.6", "zod@4.7.4"];

/** The permissions that docs/guide/installation.md lists. */
const runDeno = ["deno", "run", "--no-prompt", "--allow-net", "--allow-env", "--allow-sys"];

/** Outside the installation, so that a bundle cannot load anything from its `node_modules`. */
const bundleDir = "../../bundles";

const bundled = (bundler: "esbuild" | "vite", options: object): Project => ({
  name: `bundled by ${bundler}, ES module`,
  packages: tools,
  files: {
    "app.mjs": portabilityProgram,
    "build.mjs": `import { build } ${"from"} "${bundler}";
      await build(${json(options)});
      const bundle = "${bundleDir}/${bundler}/app.mjs";
      await import(bundle);`,
  },
  command: ["node", "build.mjs"],
});

/** The runtimes and bundlers that CI tests. */
export const ciProjects: readonly Project[] = [
  {
    name: "Bun, import",
    packages: tools,
    files: { "works.ts": portabilityProgram },
    command: ["bun", "works.ts"],
  },
  {
    name: "Bun, require",
    packages: tools,
    files: { "works.cjs": requireLine + program },
    command: ["bun", "works.cjs"],
  },
  {
    name: "Bun, each class once",
    packages: tools,
    files: { "identities.cjs": identities },
    command: ["bun", "identities.cjs"],
  },
  {
    name: "Deno",
    packages: tools,
    files: { "works.mjs": portabilityProgram },
    command: [...runDeno, "works.mjs"],
  },
  {
    name: "Deno, each class once",
    packages: tools,
    files: { "identities.cjs": identities },
    command: [...runDeno, "--allow-read", "identities.cjs"],
  },
  {
    name: "bundled by esbuild, each class once",
    packages: tools,
    files: {
      ...mixed,
      "build.mjs": `import { build } ${"from"} "esbuild";
        await build({ entryPoints: ["entry.mjs"], bundle: true, platform: "node", format: "cjs", outfile: "out/bundle.cjs" });
        const bundle = "./out/bundle.cjs";
        await import(bundle);`,
    },
    command: ["node", "build.mjs"],
  },
  bundled("esbuild", {
    entryPoints: ["app.mjs"],
    bundle: true,
    platform: "node",
    format: "esm",
    banner: { js: `import { createRequire } ${"from"} "node:module"; const require = createRequire(import.meta.url);` },
    outfile: `${bundleDir}/esbuild/app.mjs`,
  }),
  bundled("vite", { build: { ssr: "app.mjs", outDir: `${bundleDir}/vite` }, ssr: { noExternal: true } }),
];

const compilers = ["5.6.3", "5.9.3", "6.0.3", "7.1.2"];
/** `module`, `moduleResolution`, and what the file is. */
const resolutions = [
  ["commonjs", "node10", "ts"],
  ["node16", "node16", "cts"],
  ["node16", "node16", "mts"],
  ["nodenext", "nodenext", "cts"],
  ["nodenext", "nodenext", "mts"],
  ["esnext", "bundler", "ts"],
] as const;

const typescript = (version: string): readonly Project[] =>
  resolutions
    // Version 6 deprecates node10, and version 7 does not have it.
    .filter(([, resolution]) => version.startsWith("5") || resolution !== "node10")
    .map(([module, resolution, ending]) => ({
      name: `TypeScript ${version}, module ${module}, moduleResolution ${resolution}, .${ending}`,
      packages: [`typescript@${version}`, nodeTypes],
      files: {
        "tsconfig.json": json({
          compilerOptions: {
            ...{ module, moduleResolution: resolution, target: "es2022", lib: ["es2023", "esnext.disposable"] },
            ...{ strict: true, noEmit: true },
          },
        }),
        [`typed.${ending}`]: typedProgram,
      },
      command: ["tsc", "-p", "."],
    }));

const nestPackages = (versions: readonly string[]): readonly string[] => [
  ...["common", "core", "platform-express", "platform-fastify"].map(
    (part, index) => `@nestjs/${part}@${versions[index]}`,
  ),
  ...["reflect-metadata@0.2.2", "rxjs@7.8.2", "fastify@5.12.13", compilerForJest, nodeTypes],
  ...[jest, "ts-jest@29.4.16", "@types/jest@30.0.1"],
];
const oldestNest = nestPackages(["11.0.5", "11.0.5", "11.0.5", "11.0.5"]);
const nest11 = nestPackages(["11.2.15", "11.2.15", "11.2.15", "11.2.12"]);
const nest12 = nestPackages(["12.9.0", "12.9.0", "12.9.0", "12.7.3"]);

const decoratorConfig = (module: string, types = ["node"]): string =>
  json({
    compilerOptions: {
      ...{ module, target: "es2022", strict: true, esModuleInterop: true, skipLibCheck: true, types },
      ...{ experimentalDecorators: true, emitDecoratorMetadata: true },
    },
  });

function frameworks(): readonly Project[] {
  const compiled = (
    version: "11.0" | "11" | "12",
    type: "commonjs" | "module",
    adapter: "express" | "fastify",
  ): Project => ({
    name: `NestJS ${version} on ${adapter}, type ${type}`,
    packages: { "11.0": oldestNest, "11": nest11, "12": nest12 }[version],
    files: {
      "package.json": json({ type, scripts: { start: "tsc -p . && node main.js" } }),
      "tsconfig.json": decoratorConfig("nodenext"),
      "main.ts": `${nestProgram(adapter)}void main();`,
      "typed.ts": fastifyProgram,
    },
    command: ["npm", "start"],
  });
  return [
    compiled("11.0", "commonjs", "express"),
    compiled("11", "commonjs", "fastify"),
    compiled("11", "module", "express"),
    compiled("12", "commonjs", "fastify"),
    compiled("12", "module", "express"),
    {
      // NestJS 12 consists of ES modules, which Jest cannot require without a flag.
      name: "NestJS 11 with Jest and ts-jest",
      packages: nest11,
      files: {
        "jest.config.js": `module.exports = { preset: "ts-jest" };`,
        "tsconfig.json": decoratorConfig("commonjs", ["node", "jest"]),
        "app.test.ts": `${nestProgram("express")}test("works", main, 60_000);`,
      },
      command: ["jest"],
    },
  ];
}

export const projects: readonly Project[] = [
  ...ciProjects,
  ...runners,
  ...frameworks(),
  ...compilers.flatMap(typescript),
];

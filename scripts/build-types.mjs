// Rolls up the declarations of each entry point into one file, and writes the API reports to dist/api-report.
// `npm run docs` copies the reports to docs/reference, where CI compares them.
//
// The compiler has already removed the members tagged @internal (`stripInternal`). API Extractor then keeps only the
// declarations that an entry point refers to. It brings its own TypeScript, because version 7 has no JavaScript API.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { CompilerState, Extractor, ExtractorConfig } from "@microsoft/api-extractor";
import { clientDir, copyClientToMainPackage, exportedValues, testServerBundle } from "./build-commonjs.mjs";

const root = join(dirname(fileURLToPath(import.meta.url)), "..");
const dist = join(root, "dist");
const reportDir = join(dist, "api-report");

/** The name of each entry point's report, its compiled module in dist/, and the rolled-up files to write. */
const independentEntries = [
  { report: "quorate-client", module: "recipes/everything", outputs: [join(clientDir, "index.d.ts")] },
  {
    report: "quorate-testing",
    module: "server/testing/index",
    outputs: [join(dist, "types", "testing.d.ts"), testServerBundle.replace(/js$/, "d.ts")],
  },
  { report: "quorate-server", module: "server/index", outputs: [join(dist, "types", "server.d.ts")] },
];

/** These import the rolled-up `quorate-client`. A second declaration of a class would be an incompatible type. */
const frameworkEntries = ["nestjs", "fastify"].map((name) => ({
  report: `quorate-client-${name}`,
  module: `recipes/${name}/index`,
  outputs: [join(clientDir, `${name}.d.ts`)],
}));

const declarationsOf = (entry) => join(dist, `${entry.module}.d.ts`);

function configOf(entry, files) {
  const compilerOptions = {
    module: "nodenext",
    target: "es2023",
    lib: ["es2023", "esnext.disposable"],
    types: ["node"],
    strict: true,
    skipLibCheck: true,
  };
  const silent = { logLevel: "none" };
  const configObject = {
    projectFolder: root,
    mainEntryPointFilePath: declarationsOf(entry),
    compiler: { overrideTsconfig: { compilerOptions, files } },
    newlineKind: "lf",
    apiReport: {
      enabled: true,
      reportFileName: entry.report,
      reportFolder: reportDir,
      reportTempFolder: reportDir,
      // A type that is not exported but appears in a public signature is part of the API too.
      includeForgottenExports: true,
      tagsToReport: { "@experimental": true },
    },
    dtsRollup: { enabled: true, untrimmedFilePath: entry.outputs[0] },
    tsdocMetadata: { enabled: false },
    // TypeDoc checks the docstrings.
    messages: {
      compilerMessageReporting: { default: { logLevel: "error" } },
      extractorMessageReporting: { default: silent },
      tsdocMessageReporting: { default: silent },
    },
  };
  return ExtractorConfig.prepare({ configObject, packageJsonFullPath: join(root, "package.json") });
}

/**
 * API Extractor turns `export type { SomeClass }` into an export of the class itself, so that an import of the value
 * would compile and then be undefined. This restores the type-only exports.
 */
function restoreTypeOnlyExports(text, valueNames) {
  const exportedClass = /^export ((?:declare )?(?:abstract )?class (\w+)\b.*?^})$/gms;
  return text.replace(exportedClass, (declaration, body, name) =>
    valueNames.includes(name) ? declaration : `${body}\nexport type { ${name} };`,
  );
}

/** Returns the `declare module` blocks of an entry point, such as the type of `app.quorate`. API Extractor omits them. */
function moduleAugmentations(entry) {
  const blocks = readFileSync(declarationsOf(entry), "utf8").match(/^declare module .*?^}\n/gms) ?? [];
  // The augmentation may use imports that nothing else in the rolled-up file does.
  return blocks.join("").replaceAll(/\bQuorateService\b/g, "import('quorate-client').QuorateService");
}

/** Corrects the declarations and the report that API Extractor wrote for `entry`. */
function completeOutputs(entry) {
  const valueNames = exportedValues(entry.module);
  const augmentations = moduleAugmentations(entry);

  const rolledUp = restoreTypeOnlyExports(readFileSync(entry.outputs[0], "utf8"), valueNames) + augmentations;
  // A relative import also resolves if the package is installed under another name.
  const declarations = rolledUp.replaceAll("'quorate-client'", "'./index.js'");
  for (const output of entry.outputs) writeFileSync(output, declarations);

  const reportFile = join(reportDir, `${entry.report}.api.md`);
  const report = restoreTypeOnlyExports(readFileSync(reportFile, "utf8"), valueNames);
  writeFileSync(
    reportFile,
    report.replace(/```\n$/, (fence) => augmentations + fence),
  );
}

function extract(entries) {
  const files = entries.map(declarationsOf);
  const compilerState = CompilerState.create(configOf(entries[0], files));
  for (const entry of entries) {
    const messageCallback = (message) => {
      if (message.category === "console") message.handled = true;
    };
    const result = Extractor.invoke(configOf(entry, files), { localBuild: true, compilerState, messageCallback });
    if (!result.succeeded) throw new Error(`failed to roll up the declarations of ${entry.module}: see above`);

    completeOutputs(entry);
  }
}

/** Makes the declarations of a framework's directory import the rest of the client by its package name. */
function importClientByName(entry) {
  const dir = dirname(declarationsOf(entry));
  for (const name of readdirSync(dir).filter((file) => file.endsWith(".d.ts"))) {
    const text = readFileSync(join(dir, name), "utf8");
    writeFileSync(join(dir, name), text.replaceAll(/"\.\.\/[^"]+"/g, '"quorate-client"'));
  }
}

export function buildTypes() {
  mkdirSync(reportDir, { recursive: true });
  extract(independentEntries);
  for (const entry of frameworkEntries) importClientByName(entry);
  extract(frameworkEntries);
  copyClientToMainPackage();
}

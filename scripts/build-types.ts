// Rolls up the declarations of each entry point into one file, and writes the API reports to dist/api-report.
// `npm run docs` copies the reports to docs/reference, where CI compares them.
//
// The compiler has already removed the members tagged @internal (`stripInternal`). API Extractor then keeps only the
// declarations that an entry point refers to. It brings its own TypeScript, because version 7 has no JavaScript API.
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import {
  CompilerState,
  Extractor,
  ExtractorConfig,
  ExtractorLogLevel,
  type ExtractorMessage,
  type IConfigFile,
} from "@microsoft/api-extractor";
import { frameworks } from "./build-client.ts";
import { bareName, bundle } from "./bundle.ts";
import { clientDir, dist, root, serverDir } from "./paths.ts";

const reportDir = join(dist, "api-report");
/** The `outDir` of tsconfig.declarations.json. */
const declarationsDir = join(dist, "declarations");

interface Entry {
  /** The name of its API report. */
  readonly report: string;
  /** The path of its source, without the extension. */
  readonly module: string;
  /** The rolled-up file to write. */
  readonly output: string;
}

const independentEntries: readonly Entry[] = [
  { report: "quorate-client", module: "recipes/everything", output: join(clientDir, "index.d.ts") },
  { report: "quorate-testing", module: "server/testing/index", output: join(serverDir, "testing.d.ts") },
  { report: "quorate-server", module: "server/index", output: join(serverDir, "index.d.ts") },
];

/** These import the rolled-up `quorate-client`. A second declaration of a class would be an incompatible type. */
const frameworkEntries: readonly Entry[] = frameworks.map((name) => ({
  report: `quorate-client-${name}`,
  module: `recipes/${name}/index`,
  output: join(clientDir, `${name}.d.ts`),
}));

const declarationsOf = (entry: Entry): string => join(declarationsDir, `${entry.module}.d.ts`);

/** Returns the names of the values that an entry point exports, without running it. */
async function exportedValues({ module }: Entry): Promise<readonly string[]> {
  const { chunks } = await bundle({
    input: { entry: `./${module}.ts` },
    external: bareName,
    output: { codeSplitting: false },
  });
  return chunks[0]!.exports;
}

function configOf(entry: Entry, files: readonly string[]): ExtractorConfig {
  const compilerOptions = {
    module: "nodenext",
    target: "esnext",
    lib: ["esnext"],
    types: ["node"],
    strict: true,
    skipLibCheck: true,
  };
  const silent = { logLevel: ExtractorLogLevel.None };
  const configObject: IConfigFile = {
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
    dtsRollup: { enabled: true, untrimmedFilePath: entry.output },
    tsdocMetadata: { enabled: false },
    // TypeDoc checks the docstrings.
    messages: {
      compilerMessageReporting: { default: { logLevel: ExtractorLogLevel.Error } },
      extractorMessageReporting: { default: silent },
      tsdocMessageReporting: { default: silent },
    },
  };
  return ExtractorConfig.prepare({
    configObject,
    configObjectFullPath: undefined,
    packageJsonFullPath: join(root, "package.json"),
  });
}

/**
 * API Extractor turns `export type { SomeClass }` into an export of the class itself, so that an import of the value
 * would compile and then be undefined. This restores the type-only exports.
 */
function restoreTypeOnlyExports(text: string, valueNames: readonly string[]): string {
  const exportedClass = /^export ((?:declare )?(?:abstract )?class (\w+)\b.*?^})$/gms;
  return text.replace(exportedClass, (declaration, body: string, name: string) =>
    valueNames.includes(name) ? declaration : `${body}\nexport type { ${name} };`,
  );
}

/** Returns the `declare module` blocks of an entry point, such as the type of `app.quorate`. API Extractor omits them. */
function moduleAugmentations(entry: Entry): string {
  const blocks = readFileSync(declarationsOf(entry), "utf8").match(/^declare module .*?^}\n/gms) ?? [];
  // The augmentation may use imports that nothing else in the rolled-up file does.
  return blocks.join("").replaceAll(/\bQuorateService\b/g, "import('quorate-client').QuorateService");
}

/** Corrects the declarations and the report that API Extractor wrote for `entry`. */
async function completeOutputs(entry: Entry): Promise<void> {
  const valueNames = await exportedValues(entry);
  const augmentations = moduleAugmentations(entry);

  const rolledUp = restoreTypeOnlyExports(readFileSync(entry.output, "utf8"), valueNames) + augmentations;
  // A relative import also resolves if the package is installed under another name.
  writeFileSync(entry.output, rolledUp.replaceAll("'quorate-client'", "'./index.js'"));

  const reportFile = join(reportDir, `${entry.report}.api.md`);
  const report = restoreTypeOnlyExports(readFileSync(reportFile, "utf8"), valueNames);
  writeFileSync(
    reportFile,
    report.replace(/```\n$/, (fence) => augmentations + fence),
  );
}

async function extract(entries: readonly Entry[]): Promise<void> {
  const files = entries.map(declarationsOf);
  const compilerState = CompilerState.create(configOf(entries[0]!, files));
  for (const entry of entries) {
    const messageCallback = (message: ExtractorMessage): void => {
      if (message.category === "console") message.handled = true;
    };
    const result = Extractor.invoke(configOf(entry, files), { localBuild: true, compilerState, messageCallback });
    if (!result.succeeded) throw new Error(`failed to roll up the declarations of ${entry.module}: see above`);

    await completeOutputs(entry);
  }
}

/** Makes the declarations of a framework's directory import the rest of the client by its package name. */
function importClientByName(entry: Entry): void {
  const dir = dirname(declarationsOf(entry));
  for (const name of readdirSync(dir).filter((file) => file.endsWith(".d.ts"))) {
    const text = readFileSync(join(dir, name), "utf8");
    writeFileSync(join(dir, name), text.replaceAll(/"\.\.\/[^"]+"/g, '"quorate-client"'));
  }
}

export async function buildTypes(): Promise<void> {
  const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
  execFileSync(process.execPath, [compiler, "-p", join(root, "scripts", "tsconfig.declarations.json")], {
    stdio: ["ignore", process.stderr, process.stderr],
  });
  mkdirSync(reportDir, { recursive: true });
  await extract(independentEntries);
  for (const entry of frameworkEntries) importClientByName(entry);
  await extract(frameworkEntries);
  rmSync(declarationsDir, { recursive: true });
}

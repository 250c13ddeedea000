// Enforces the structure of the source tree: layers (see docs/architecture.md), purity of the core, function length and
// up-to-date generated code.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, relative, sep } from "node:path";
import { test } from "node:test";
import { isCallExpression, isFunctionLikeDeclaration, type Node, type SourceFile } from "typescript/ast";
import { API } from "typescript/sync";
import { repositoryRoot } from "./support/paths.ts";
import { requires } from "./support/requirements.ts";

const lib = ["lib/", "server/lib/"];
const core = [...lib, "server/core/", "proto/renewable-certificate.ts"];
const client = ["lib/", "sdk/index.ts", "sdk/for-recipes.ts", "sdk/internal/", "server/lib/"];
const startup = [...core, "server/config.ts", "server/backup/", "server/peers/", "server/pki/", "server/transport/"];
const member = [
  ...startup,
  "server/services/",
  "server/version.ts",
  "server/lifecycle/bootstrap/",
  "server/lifecycle/datadir/",
];

/**
 * The layers, each with the paths that it may import besides its own. A file belongs to the longest path that it starts
 * with. The linter cannot state this, because it matches the text of an import, in which `../lib/` may be any of three.
 */
const layers: { readonly [path: string]: readonly string[] } = {
  "lib/": [],
  "proto/": [],
  "sdk/": ["lib/", "proto/"],
  "recipes/": ["lib/", "sdk/index.ts", "sdk/for-recipes.ts", "sdk/internal/"],
  // Examples import the package by name, as users do.
  "examples/": [],
  "server/lib/": lib,
  "server/core/raft/": lib,
  "server/core/storage/": lib,
  "server/core/wal/": [...lib, "server/core/raft/"],
  "server/core/state/": [...lib, "server/core/storage/", "proto/gen/"],
  "server/core/watch/": [...lib, "server/core/state/"],
  "server/core/replica/": [
    ...lib,
    "server/core/raft/",
    "server/core/storage/",
    "server/core/wal/",
    "server/core/state/",
  ],
  "server/transport/": [...lib, "proto/gen/"],
  "server/backup/bbolt/": lib,
  "server/backup/": [...core, "server/backup/bbolt/"],
  "server/peers/": [...core, "server/transport/"],
  "server/pki/": [...core, "server/transport/", "server/peers/"],
  "server/services/": [...core, "server/transport/", "server/pki/", "server/backup/", "proto/gen/"],
  "server/lifecycle/datadir/": [...core, "server/config.ts", "server/peers/"],
  "server/lifecycle/bootstrap/": [...startup, "server/lifecycle/datadir/"],
  "server/lifecycle/": member,
  "server/member/": [...member, "server/lifecycle/"],
  "server/": [...client, "server/", "proto/"],
  "tools/sidecar-hosts.ts": [],
  "tools/proxy/": [...client, "server/transport/", "server/services/", "proto/gen/"],
  "tools/discovery/": [...client, "tools/sidecar-hosts.ts", "recipes/for-tools.ts"],
  "tools/diagnostics/": [...lib, "sdk/", "recipes/for-tools.ts", "tools/discovery/", "proto/"],
  "tools/local-api/": ["lib/", "sdk/index.ts", "recipes/for-tools.ts"],
  "tools/console/shared/": ["tools/diagnostics/history-types.ts"],
  "tools/console/app/": ["tools/console/shared/", "lib/text/shell-quote.ts", "lib/time/backoff.ts"],
  "tools/console/": [
    ...client,
    "tools/sidecar-hosts.ts",
    "recipes/for-tools.ts",
    "tools/diagnostics/",
    "tools/console/shared/",
    "proto/gen/",
  ],
  "tools/cli/": ["lib/", "sdk/", "recipes/for-tools.ts", "server/", "tools/", "proto/"],
  "scripts/": [""],
  "test/": [""],
};

/** The paths that may import each package. */
const packageHomes: { readonly [name: string]: readonly string[] } = {
  "@aws-sdk/client-s3": ["server/backup/s3-store.ts"],
  "@aws-sdk/lib-storage": ["server/backup/s3-store.ts"],
  "@bufbuild/protobuf": ["proto/gen/", "server/services/gateway/", "tools/discovery/xds/"],
  "@cfworker/json-schema": ["recipes/config/"],
  "@exodus/bytes": ["lib/text/decode.ts", "tools/cli/"],
  "@grpc/grpc-js": ["sdk/", "recipes/registry/", "tools/discovery/xds/"],
  "@hono/node-server": ["tools/console/", "tools/local-api/"],
  "@inquirer/password": ["tools/cli/"],
  "@nestjs/common": ["recipes/nestjs/"],
  "@nestjs/core": ["recipes/nestjs/"],
  "@peculiar/x509": ["server/transport/tls/"],
  "@preact/signals": ["tools/console/app/"],
  "agent-base": ["server/backup/s3-agents.ts"],
  bcryptjs: ["server/services/auth/password-worker.ts"],
  croner: ["recipes/jobs/"],
  "dotenv-expand": ["recipes/config/env-expansion.ts"],
  "cross-spawn": ["tools/cli/"],
  diff: ["tools/console/app/"],
  "dns-packet": ["tools/discovery/dns/"],
  fastify: ["recipes/fastify/"],
  hono: ["tools/console/", "tools/local-api/", "tools/discovery/http/route.ts"],
  "http-proxy-agent": ["server/backup/s3-agents.ts"],
  "https-proxy-agent": ["server/backup/s3-agents.ts"],
  "ipaddr.js": ["server/transport/tls/", "tools/discovery/dns/"],
  jose: [
    "server/services/auth/jwt-tokens.ts",
    "server/pki/recovery.ts",
    "recipes/config/releases/release-secrets.ts",
    "tools/cli/credentials/export-directory.ts",
  ],
  "jsonc-parser": ["tools/console/app/"],
  koffi: ["tools/cli/"],
  lmdb: ["server/core/storage/lmdb-"],
  mustache: ["tools/cli/"],
  "nice-grpc": ["sdk/", "server/transport/", "server/services/grpc/", "tools/discovery/xds/", "tools/proxy/"],
  "nice-grpc-common": ["proto/gen/", "sdk/", "server/transport/", "server/services/", "server/member/", "tools/proxy/"],
  "pprof-format": ["server/services/debug/pprof-format.ts"],
  preact: ["tools/console/app/"],
  "prom-client": ["server/lib/metrics/prometheus-metrics.ts"],
  "reflect-metadata": ["server/transport/tls/"],
  "string-width": ["tools/cli/"],
  yaml: ["recipes/config/yaml.ts"],
  yargs: ["tools/cli/"],
  zod: ["tools/console/", "tools/local-api/"],
};

/** Code that the simulator or a browser runs, with the only modules of Node.js that it may import: their pure functions. */
const pureBuiltIns: { readonly [path: string]: readonly string[] | "any" } = {
  "server/lib/": ["node:buffer", "node:net", "node:zlib"],
  "server/lib/system/": "any",
  "lib/bytes/": ["node:buffer", "node:zlib"],
  "lib/collections/": [],
  "lib/text/": ["node:buffer"],
  "server/lib/metrics/prometheus-metrics.ts": "any",
  "server/core/raft/": [],
  "server/core/state/": ["node:crypto", "node:zlib"],
  "server/core/watch/": [],
  "server/core/replica/": [],
  "server/backup/bbolt/": [],
  "tools/console/shared/": [],
  "tools/console/app/": [],
};

const pureModules = ["server/core/raft/", "server/core/state/", "server/core/watch/"];
const impure =
  /\b(async|await|Promise|Date|setTimeout|setInterval|setImmediate|queueMicrotask|performance)\b|Math\.random|process\./;

/** Modules whose subdirectories must not depend on each other cyclically. */
const modulesWithSubdirs = ["server/transport", "sdk", "recipes"];

const maxFunctionLines = 100;

const topLevel = [
  "package.json",
  "package-lock.json",
  "tsconfig.json",
  "lib",
  "examples",
  "server",
  "tools",
  "sdk",
  "recipes",
  "proto",
  "test",
  "scripts",
  "docs",
  "README.md",
  "LICENSE",
  "CHANGELOG.md",
];

function filesBelow(dir: string): string[] {
  return readdirSync(join(repositoryRoot, dir), { withFileTypes: true, recursive: true })
    .filter((entry) => entry.isFile())
    .map((entry) => relative(repositoryRoot, join(entry.parentPath, entry.name)).split(sep).join("/"))
    .sort();
}

const sources = ["lib", "proto", "sdk", "recipes", "server", "tools", "examples", "scripts", "test"]
  .flatMap(filesBelow)
  .filter((file) => /\.tsx?$/.test(file) && !file.includes("node_modules/"));
const textOf = new Map(sources.map((file) => [file, readFileSync(join(repositoryRoot, file), "utf8")]));

const withoutComments = (text: string): string =>
  text.replace(/\/\*[\s\S]*?\*\//g, "").replace(/(^|[^:"'`])\/\/.*$/gm, "$1");

/** Returns a file's imports as "node:NAME", "package:NAME" or a path from the repository root. */
function importsOf(file: string): string[] {
  const found: string[] = [];
  const pattern =
    /(?:^|\n|;)\s*(?:import|export)\s(?:[^;"']*?\sfrom\s*)?["']([^"']+)["']|import\(\s*["']([^"']+)["']\s*\)/g;
  for (const match of withoutComments(textOf.get(file) ?? "").matchAll(pattern)) {
    const specifier = match[1] ?? match[2] ?? "";
    // The bundler checks style imports.
    if (specifier.endsWith(".css")) continue;
    if (specifier.startsWith(".")) found.push(join(dirname(file), specifier).split(sep).join("/"));
    else if (specifier.startsWith("node:")) found.push(specifier);
    else
      found.push(
        `package:${specifier
          .split("/")
          .slice(0, specifier.startsWith("@") ? 2 : 1)
          .join("/")}`,
      );
  }
  return found;
}

/** Returns the longest path in `table` that `file` starts with. */
const pathIn = (table: object, file: string): string | undefined =>
  Object.keys(table)
    .filter((path) => file.startsWith(path))
    .sort((a, b) => b.length - a.length)[0];

function mayImport(file: string, target: string): boolean {
  const startsWithAny = (text: string, paths: readonly string[] = []) => paths.some((path) => text.startsWith(path));
  if (target.startsWith("package:"))
    return startsWithAny(file, [
      "test/",
      "scripts/",
      "examples/",
      ...(packageHomes[target.slice("package:".length)] ?? []),
    ]);
  if (target.startsWith("node:")) {
    const allowed = pureBuiltIns[pathIn(pureBuiltIns, file) ?? ""] ?? "any";
    return allowed === "any" || allowed.includes(target);
  }
  const layer = pathIn(layers, file);
  return textOf.has(target) && (pathIn(layers, target) === layer || startsWithAny(target, layers[layer ?? ""]));
}

test("imports follow the layers", () => {
  const broken = sources.flatMap((file) =>
    importsOf(file).flatMap((target) => (mayImport(file, target) ? [] : [`${file} may not import ${target}`])),
  );
  assert.deepEqual(broken, []);
});

test("no import cycles", () => {
  const done = new Set<string>();
  const cycles: string[] = [];
  const visit = (file: string, trail: readonly string[]): void => {
    if (trail.includes(file)) {
      cycles.push([...trail.slice(trail.indexOf(file)), file].join(" -> "));
      return;
    }
    if (done.has(file)) return;
    for (const target of importsOf(file)) if (textOf.has(target)) visit(target, [...trail, file]);
    done.add(file);
  };
  for (const file of sources) visit(file, []);
  assert.deepEqual(cycles, []);
});

test("subdirectories of a module have no import cycles", () => {
  const found: string[] = [];
  for (const module of modulesWithSubdirs) {
    const subdirOf = (file: string): string => dirname(file).slice(module.length + 1);
    const files = sources.filter((file) => file.startsWith(`${module}/`));
    // A subdirectory that imports a top-level file of the module also depends on that file's imports.
    const used = new Map<string, Set<string>>();
    for (const file of files.filter((candidate) => subdirOf(candidate) !== "")) {
      const own = subdirOf(file);
      const dirs = used.get(own) ?? new Set<string>();
      used.set(own, dirs);
      const open = [file];
      const seen = new Set(open);
      for (let at = open.pop(); at !== undefined; at = open.pop()) {
        for (const target of importsOf(at).filter((candidate) => candidate.startsWith(`${module}/`))) {
          const dir = subdirOf(target);
          if (dir !== "" && dir !== own) dirs.add(dir);
          else if (dir === "" && !seen.has(target)) open.push(target);
          seen.add(target);
        }
      }
    }
    const visit = (dir: string, trail: readonly string[]): void => {
      if (trail[0] === dir) found.push(`${module}: ${[...trail, dir].join(" -> ")}`);
      if (!trail.includes(dir)) for (const next of used.get(dir) ?? []) visit(next, [...trail, dir]);
    };
    for (const dir of used.keys()) visit(dir, []);
  }
  assert.deepEqual(found, []);
});

test("pure modules use no clocks, promises or randomness", () => {
  const broken: string[] = [];
  for (const file of sources.filter((name) => pureModules.some((dir) => name.startsWith(dir)))) {
    const lines = withoutComments(textOf.get(file) ?? "").split("\n");
    for (const line of lines) if (impure.test(line)) broken.push(`${file}: ${line.trim()}`);
  }
  assert.deepEqual(broken, []);
});

test("the server uses timers that support delays above 2^31 ms", () => {
  // The console's pages use the browser's timers, with short delays.
  const others = ["lib/time/system-clock.ts", "tools/console/app/"];
  const files = sources.filter(
    (name) =>
      /^(server|tools|lib\/(files|log|net|process))\//.test(name) && !others.some((other) => name.startsWith(other)),
  );
  const bare = files.filter((file) =>
    /(?<!socket\.)\b(setTimeout|setInterval)\b/.test(withoutComments(textOf.get(file) ?? "")),
  );
  assert.deepEqual(bare, [], "use a Clock: Node.js timers fire immediately for delays above 24.8 days");
});

/** The SDK, the recipes, and the files of lib/ that they import. */
const clientFiles = new Set(sources.filter((file) => /^(sdk|recipes)\//.test(file)));
for (const file of clientFiles)
  for (const target of importsOf(file)) if (target.startsWith("lib/")) clientFiles.add(target);

/** Returns those of them whose code matches `pattern`. */
const clientFilesWith = (pattern: RegExp): string[] =>
  sources
    .filter((file) => clientFiles.has(file))
    .filter((file) => pattern.test(withoutComments(textOf.get(file) ?? "")));

test("the SDK and the recipes use no timers, time or randomness of Node.js directly", () => {
  // The lookahead skips two forms that use no timer: the declaration of a method, and its name in a union type.
  const timers = /(?<!\.)\bset(Timeout|Interval|Immediate)\b(?!\(\w+: |" \| )|node:timers|AbortSignal\.timeout/;
  const time = /Date\.now|new Date\(\)|performance\.now|hrtime/;
  const random = /Math\.random|\brandom(UUID|Bytes|Int|Fill)|getRandomValues/;
  assert.deepEqual(clientFilesWith(timers), ["lib/time/global-clock.ts", "lib/time/keep-process-alive.ts"]);
  assert.deepEqual(clientFilesWith(time), ["lib/time/global-clock.ts"]);
  // Encryption keys must be unpredictable even in a test. The backoff formula has a default for the server and the CLI.
  const randomFiles = ["lib/random.ts", "lib/time/backoff.ts", "recipes/config/releases/release-secrets.ts"];
  assert.deepEqual(clientFilesWith(random), randomFiles);
});

const productFiles = sources.filter((file) => !file.startsWith("test/"));

test("only the warning function emits warnings", () => {
  const emits = /\bemitWarning\b|\b(emit|listenerCount)\(\s*"warning"/;
  const found = productFiles.filter((file) => emits.test(withoutComments(textOf.get(file)!)));
  assert.deepEqual(found, ["sdk/internal/warn.ts"]);
});

/** Path prefixes that may use the system's clock or randomness instead of their client's, with the reason. */
const systemTimeUsers: { readonly [prefix: string]: string } = {
  "lib/": "defines them",
  "sdk/client-settings.ts": "selects them by default",
  "recipes/internal/waiting.ts": "defines systemTiming",
  "recipes/config/config.ts": "a configuration may have no cluster source",
  "recipes/registry/calls/": "times real connections to other services",
  "recipes/service/shutdown.ts": "races the process manager's kill timeout",
  "recipes/service/signals.ts": "times the signals of the real process",
  "recipes/service/connections.ts": "waits for the application's real connections",
  "recipes/config/releases/schema-threads.ts": "limits the CPU time of a worker thread",
  "recipes/config/config-validator.ts": "a configuration without a live source has no client",
  "recipes/config/last-good.ts": "dates a real file",
  "recipes/registry/resolver/endpoint-cache.ts": "dates a real file",
  "recipes/telemetry/metrics.ts": "exports times that Prometheus compares with its own",
  "recipes/telemetry/tracing.ts": "timestamps spans for OpenTelemetry",
};

test("the SDK and the recipes take time and randomness from their client", () => {
  const prefixes = Object.keys(systemTimeUsers);
  const users = clientFilesWith(/\b(globalClock|system(Clock|Random|Timing))\b/);
  const owners = users.map((file) => prefixes.find((prefix) => file.startsWith(prefix)) ?? file);
  assert.deepEqual([...new Set(owners)].sort(), prefixes.sort());
});

/** Returns `FILE NAME` for each match of `pattern`, whose first group is the name, in the SDK and the recipes. */
const clientMatches = (pattern: RegExp): string[] =>
  clientFilesWith(/./).flatMap((file) =>
    [...withoutComments(textOf.get(file) ?? "").matchAll(pattern)].map(([, name]) => `${file} ${name}`),
  );

/** Module variables of which each copy of the package may have its own, with the reason. */
const statePerCopy: { readonly [variable: string]: string } = {
  "recipes/config/settings.ts inputs": "only the configuration that has written an entry reads it",
  "sdk/call/unary-invoker.ts lastMetadata": "a cache",
  "sdk/internal/encode-message.ts spareWriter": "a cache",
  "sdk/connection/http2-session.ts hasWarned": "limits a warning",
  "lib/async/abort.ts abortCallbacks": "merges the listeners that this copy adds",
  "lib/time/time-slice.ts slice": "limits the work of this copy",
  "lib/random.ts pool": "a cache",
  "recipes/config/releases/release-schema.ts exported": "a cache",
  "recipes/config/releases/schema-threads.ts busy": "limits the threads that this copy starts",
  "recipes/config/releases/schema-threads.ts idle": "a thread that this copy started",
  "recipes/ownership/queue-entry.ts warned": "limits a warning",
  "recipes/registry/calls/intended-instance.ts lastIntents": "a cache",
  "recipes/registry/calls/request-size.ts rejectsStreams": "a cache",
  "recipes/registry/catalog/service-instance.ts addressSets": "a cache",
  "recipes/registry/persistent/probes.ts lookups": "merges concurrent DNS queries",
  "recipes/session/session.ts lastStallWarningsMs": "limits a warning",
};

test("the SDK and the recipes keep no state that another copy of the package would miss", () => {
  const container = /new (?:WeakMap|WeakSet|AsyncLocalStorage)\b|new (?:Map|Set)(?:<.*>)?\(\)|Symbol\(|\[\];/;
  const variables = [
    ...clientMatches(/^(?:export )?let (\w+)/gm),
    ...clientMatches(
      new RegExp(
        `^(?:(?:export )?const|  static(?: readonly)?) (#?\\w+)(?::(?! Readonly| readonly)[^=]+)? =\\s+(?:${container.source})`,
        "gm",
      ),
    ),
  ];
  // The NestJS module is bound to one copy anyway, because its classes are injection tokens.
  const found = variables.filter((variable) => !variable.startsWith("recipes/nestjs/"));
  assert.deepEqual(found.sort(), Object.keys(statePerCopy).sort(), "use sharedState of sdk/internal/copies.ts");
  const names = clientMatches(/\bsharedState(?:<.*>)?\(\s*[\w.#]+,\s*"([^"]+)"/g).map((match) => match.split(" ")[1]);
  assert.deepEqual(names, [...new Set(names)], "each name of a shared state is used in one place");
});

test("every emitter of the SDK and the recipes is a ContextEmitter", () => {
  assert.deepEqual(clientMatches(/(?:extends|new) (EventEmitter)\b/g), ["sdk/internal/async-context.ts EventEmitter"]);
});

/** Classes whose instances are created and tested by the same copy of the package. */
const classesPerCopy = [
  "BodyFailure",
  "CallFailure",
  "CallbackStream",
  "LivenessFailure",
  "LocalFailure",
  "ProxyFailure",
  "StreamedBody",
];

test("the SDK and the recipes recognize the objects of another copy of the package", () => {
  const namesOf = (pattern: RegExp) => new Set(clientMatches(pattern).map((match) => match.split(" ")[1]!));
  const declared = namesOf(/\bclass (\w+)/g);
  const branded = namesOf(/\bbrand\((\w+), "\w+"\)/g);
  const errors = [...namesOf(/\bclass (\w+Error)\b/g)];
  const tested = [...namesOf(/\binstanceof (\w+)/g)].filter((name) => declared.has(name));
  const unbranded = [...new Set([...errors, ...tested])].filter((name) => !branded.has(name));
  assert.deepEqual(unbranded.sort(), classesPerCopy, "use brand of sdk/internal/copies.ts");
  // The private members of an object from another copy are not accessible. These objects come from the same copy.
  const ownObjects = ["sdk/client.ts clone", "sdk/connection/connection.ts connection"];
  const others = new Set(clientMatches(/\b(?!this\b|[A-Z])(\w+)[!?]?\.#/g));
  assert.deepEqual([...others].sort(), ownObjects, "use an @internal member");
  assert.deepEqual(clientMatches(/(#\w+) in /g), [], "use brand of sdk/internal/copies.ts");
});

test("the SDK and the recipes throw each code that has a subclass as that subclass", () => {
  const hasSubclass = new Set(clientMatches(/\bsuper\(\s*"([A-Z_]+)"/g).map((match) => match.split(" ")[1]));
  const plain = clientMatches(/\bnew QuorateError\(\s*"([A-Z_]+)"/g).filter((match) =>
    hasSubclass.has(match.split(" ")[1]),
  );
  assert.deepEqual(plain, []);
  assert.deepEqual(clientFilesWith(/\bnew RangeError\b/), [], "use InvalidArgumentError");
});

test("product code contains no mutant switches", () => {
  const found = sources.filter((file) => !file.startsWith("test/") && /mutant/i.test(textOf.get(file) ?? ""));
  assert.deepEqual(found, []);
});

test("tests start asynchronous child processes only through the launcher", () => {
  const allowed = /^(type \w+|\w+Sync|)$/;
  const found = sources
    .filter((file) => file.startsWith("test/") && file !== "test/support/process.ts")
    .filter((file) =>
      [...(textOf.get(file) ?? "").matchAll(/^import (?!type )([^;]*) from "(?:node:)?child_process";/gm)]
        .flatMap(([, names = ""]) => names.replace(/[{}]/g, "").split(","))
        .some((name) => !allowed.test(name.trim())),
    );
  assert.deepEqual(found, [], "use launch or run from test/support/process.ts");
});

test("no function exceeds the line limit", () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-functions-"));
  const api = new API({ cwd: repositoryRoot });
  try {
    const mayBeLong = (file: string) =>
      !file.startsWith("proto/gen/") && textOf.get(file)!.split("\n").length > maxFunctionLines;
    const files = sources.filter(mayBeLong);
    const paths = files.map((file) => join(repositoryRoot, file));
    const project = join(scratch, "tsconfig.json");
    const compilerOptions = { noResolve: true, noLib: true, types: [] };
    writeFileSync(project, JSON.stringify({ compilerOptions, files: paths }));
    const { program } = api.createSnapshot({ openProjects: [project] }).getConfiguredProject(project)!;
    const long = files.flatMap((file, at) =>
      longFunctions(program.getSourceFile(paths[at]!)!).map((found) => `${file}:${found}`),
    );
    assert.deepEqual(long, []);
  } finally {
    api.close();
    rmSync(scratch, { recursive: true, force: true });
  }
});

/**
 * Counts every line, including comments, which Biome's rule for this omits. The only exception is a list of tests: a
 * function is measured without the tests that it declares, and each of those is measured by itself.
 */
function longFunctions(source: SourceFile): string[] {
  const found: string[] = [];
  const lineOf = (position: number): number => source.getLineAndCharacterOfPosition(position).line + 1;
  /** Returns the number of lines in `node` that belong to tests. */
  const visit = (node: Node): number => {
    const isTest = isCallExpression(node) && /^(t\.test|test|it|describe|on)$/.test(node.expression.getText());
    const isFunction = isFunctionLikeDeclaration(node);
    const lines = isTest || isFunction ? lineOf(node.end) - lineOf(node.getStart()) + 1 : Number.POSITIVE_INFINITY;
    let testLines = 0;
    if (lines > maxFunctionLines) node.forEachChild((child) => void (testLines += visit(child)));
    if (isFunction && lines - testLines > maxFunctionLines) found.push(`${lineOf(node.getStart())}: ${lines} lines`);
    return isTest ? lines : testLines;
  };
  visit(source);
  return found;
}

test("every product file is reachable from an entry point", () => {
  const reached = new Set<string>();
  const visit = (file: string): void => {
    if (reached.has(file) || !textOf.has(file)) return;
    reached.add(file);
    for (const target of importsOf(file)) visit(target);
  };
  const entries = [
    "server/index.ts",
    "server/testing/index.ts",
    "tools/diagnostics/index.ts",
    "tools/cli/main.ts",
    "sdk/index.ts",
    "recipes/index.ts",
    "recipes/everything.ts",
    "recipes/nestjs/index.ts",
    "recipes/fastify/index.ts",
    "tools/console/app/main.tsx",
  ];
  // Examples, scripts and tests are entry points.
  const programs = ["examples/", "scripts/", "test/"];
  for (const file of sources) {
    const isStarted = programs.some((dir) => file.startsWith(dir));
    if (entries.includes(file) || file.endsWith("-worker.ts") || isStarted) visit(file);
  }
  assert.deepEqual(
    sources.filter((file) => !reached.has(file) && !file.startsWith("proto/gen/")),
    [],
  );
});

test("no test is marked skip, todo or only", () => {
  const pattern = /\b(?:test|it|describe)\.(?:skip|todo|only)\b|\{\s*(?:skip|todo|only):\s*true/;
  const found = sources.filter((file) => file !== "test/tidy.slow-test.ts" && pattern.test(textOf.get(file) ?? ""));
  assert.deepEqual(found, []);
});

test("a test that lacks a program is skipped, and not omitted", () => {
  const omits = /\binstalledTargets\b|\brequires\([^)]*\)\.skip/;
  const found = sources.filter((file) => /\.(\w+-)?test\.ts$/.test(file) && omits.test(textOf.get(file) ?? ""));
  assert.deepEqual(found, [], "use targets(), or pass requires() as the options of the test");
});

test("tests draw from a fixed seed", () => {
  // Benchmarks and command-line programs may draw, and mutants contain source text. Concurrent files need different ports.
  const mayDraw =
    /^test\/bench\/|(main|chaos\/chaos|mutation\/recipes|tidy\.slow-test|support\/(seed|fast-check|free-ports))\.ts$/;
  const draws = /Math\.random|\brandomInt\b|"fast-check"/;
  const found = sources.filter(
    (file) => file.startsWith("test/") && !mayDraw.test(file) && draws.test(textOf.get(file) ?? ""),
  );
  assert.deepEqual(found, [], "use test/support/seed.ts or test/support/fast-check.ts");
});

test("the top level contains only the expected entries", requires("git"), (t) => {
  if (!existsSync(join(repositoryRoot, ".git"))) return t.skip("requires a git checkout");
  const listed = spawnSync("git", ["ls-files", "--cached", "--others", "--exclude-standard"], {
    cwd: repositoryRoot,
    encoding: "utf8",
  });
  assert.equal(listed.status, 0, listed.stderr);
  const names = listed.stdout.split("\n").filter((name) => name !== "");
  const strange = new Set(
    names.map((name) => name.split("/")[0] ?? "").filter((name) => !name.startsWith(".") && !topLevel.includes(name)),
  );
  assert.deepEqual([...strange], []);
});

test("generated code is current", () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-proto-"));
  try {
    const buf = join(repositoryRoot, "node_modules", "@bufbuild", "buf", "bin", "buf");
    const args = [buf, "generate", "--output", join(scratch, "proto")];
    const result = spawnSync(process.execPath, args, { cwd: join(repositoryRoot, "proto"), encoding: "utf8" });
    assert.equal(result.status, 0, result.stderr);
    for (const file of filesBelow("proto/gen")) {
      const fresh = join(scratch, file);
      assert(existsSync(fresh), `${file} is no longer generated: run cd proto && npx buf generate`);
      assert.equal(readFileSync(fresh, "utf8"), textOf.get(file), `${file} is stale: run cd proto && npx buf generate`);
    }
    const [script, compiled] = ["scripts/build-envoy-types.ts", join(scratch, "envoy.binpb")];
    execFileSync(process.execPath, [script, compiled], { cwd: repositoryRoot });
    const committed = readFileSync(join(repositoryRoot, "tools/discovery/xds/envoy-types.binpb"));
    assert(committed.equals(readFileSync(compiled)), `envoy-types.binpb is stale: run node ${script}`);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
});

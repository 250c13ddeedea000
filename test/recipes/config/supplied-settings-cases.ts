// The ways in which a setting reaches a program, for the checker in `supplied-settings.nightly-test.ts`.
import assert from "node:assert/strict";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Path, withValueAt } from "../../../recipes/config/config-tree.ts";
import { formatYaml } from "../../../recipes/config/yaml.ts";
import {
  ConfigReleases,
  type ConfigSource,
  clusterSource,
  envSource,
  fileSource,
  releaseSource,
} from "../../../recipes/index.ts";
import type { Client } from "../../../sdk/index.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

/** A supplied value. `variable` is its name in the sources that have variables. */
export interface Entry {
  readonly path: Path;
  readonly variable: string;
  readonly text: string;
}

export interface SourceChoices {
  readonly inexactNames?: "accept" | "ignore";
  readonly allowBlank?: boolean;
}

export interface Delivery {
  readonly entries: readonly Entry[];
  readonly choices: SourceChoices;
  /** What other programs have put into a `.env` file, a directory or the environment. */
  readonly foreign: readonly Foreign[];
  readonly client: Client;
  readonly endpoint: string;
  /** An unused key and an empty directory. */
  readonly key: string;
  readonly dir: string;
}

export interface Carrier {
  /** How it names a setting: by a variable in a file, by one with or without a prefix, by its path, or by the variable of its path. */
  readonly naming: "file" | "prefixed" | "unprefixed" | "path" | "derived";
  readonly isLive?: true;
  readonly runs?: number;
  deliver(delivery: Delivery): ConfigSource | Promise<ConfigSource>;
}

interface Foreign {
  readonly title: string;
  readonly lines: string;
  readonly variables: Readonly<Record<string, string>>;
}

const plain = (title: string, variables: Foreign["variables"]): Foreign => {
  const lines = Object.entries(variables).map(([name, text]) => `${name}=${text}\n`);
  return { title, variables, lines: lines.join("") };
};

export const foreignEntries: readonly Foreign[] = [
  plain("a name in two cases", { HTTP_PROXY: "a", http_proxy: "b" }),
  plain("a name below another", { NPM: "a", NPM__TOKEN: "b" }),
  plain("an empty segment", { __CF_ENCODING: "a", TRAILING__: "b" }),
  plain("a reserved name", { CONSTRUCTOR: "a" }),
  plain("a reserved name in a value", { BUILD: '{"prototype":1}' }),
  plain("a name with a leading digit", { "2FA_ISSUER": "a" }),
  plain("a reference", { PS1: "$USER" }),
  plain("a # in a value", { COLOR: "#fff", ANCHOR: "a#b" }),
  { title: "a name that is set twice", lines: "TWICE=1\nTWICE=2\n", variables: {} },
  { title: "escaped quotes", lines: 'CREDENTIALS="{\\"a\\":1}"\n', variables: {} },
  { title: "a blank value", lines: 'BLANK=""\n', variables: { BLANK: "" } },
  { title: "a binary file", lines: "", variables: { KEYSTORE: "\0" } },
];

const treeOf = ({ entries }: Delivery) => entries.reduce((tree, { path, text }) => withValueAt(tree, path, text), {});

const variablesOf = ({ entries, foreign }: Delivery, prefix: string): Record<string, string> => {
  const others = foreign.flatMap(({ variables }) => Object.entries(variables));
  const all = [...others, ...entries.map(({ variable, text }) => [variable, text] as const)];
  return Object.fromEntries(all.map(([name, text]) => [prefix + name, text]));
};

function fileWith({ dir }: Delivery, text: string): string {
  writeFileSync(join(dir, "settings"), text);
  return join(dir, "settings");
}

async function runConfig({ endpoint }: Delivery, args: readonly string[], input = ""): Promise<void> {
  const { status, stderr } = await runInProcess([`--endpoints=${endpoint}`, "config", ...args], { input });
  assert.equal(status, 0, stderr);
}

const publish = (delivery: Delivery): Promise<void> =>
  runConfig(delivery, ["publish", delivery.key, "-", "--create"], formatYaml(treeOf(delivery)));

const environment = (prefix: string) => (delivery: Delivery) =>
  envSource({ prefix, variables: variablesOf(delivery, prefix), required: true, ...delivery.choices });

export const carriers: Readonly<Record<string, Carrier>> = {
  "variables with a prefix": { naming: "prefixed", deliver: environment("SHOP_") },
  "variables without a prefix": { naming: "unprefixed", deliver: environment("") },
  "a .env file": {
    naming: "file",
    deliver(delivery) {
      const lines = delivery.entries.map(({ variable, text }) => `${variable}='${text}'\n`);
      const others = delivery.foreign.map(({ lines }) => lines);
      return fileSource(fileWith(delivery, [...lines, ...others].join("")), delivery.choices);
    },
  },
  "a directory": {
    naming: "file",
    deliver(delivery) {
      const dir = join(delivery.dir, "secrets");
      mkdirSync(dir);
      for (const [name, text] of Object.entries(variablesOf(delivery, ""))) writeFileSync(join(dir, name), text);
      return fileSource(dir, delivery.choices);
    },
  },
  "a JSON file": {
    naming: "path",
    deliver: (delivery) => fileSource(fileWith(delivery, JSON.stringify(treeOf(delivery)))),
  },
  "a YAML file": {
    naming: "path",
    deliver: (delivery) => fileSource(fileWith(delivery, formatYaml(treeOf(delivery)))),
  },
  "keys below a prefix": {
    naming: "path",
    isLive: true,
    async deliver({ client, key, entries }) {
      // In a key, quotes are those of JSON.
      for (const { path, text } of entries)
        await client.kv.put(`${key}/${path.join("/")}`, text.startsWith('"') ? JSON.stringify(text) : text);
      return clusterSource(client, { prefix: `${key}/` });
    },
  },
  "a document in a key": {
    naming: "path",
    isLive: true,
    async deliver(delivery) {
      await delivery.client.kv.put(delivery.key, formatYaml(treeOf(delivery)));
      return clusterSource(delivery.client, { key: delivery.key });
    },
  },
  "a release": {
    naming: "path",
    isLive: true,
    async deliver(delivery) {
      await new ConfigReleases(delivery.client, delivery.key).publish(treeOf(delivery));
      return releaseSource(delivery.client, delivery.key, { report: false });
    },
  },
  "config publish": {
    naming: "path",
    isLive: true,
    runs: 20,
    async deliver(delivery) {
      await publish(delivery);
      return releaseSource(delivery.client, delivery.key, { report: false });
    },
  },
  "config exec": {
    naming: "derived",
    runs: 20,
    async deliver(delivery) {
      await publish(delivery);
      const path = join(delivery.dir, "environment.json");
      const program = "fs.writeFileSync(process.argv[1], JSON.stringify(process.env))";
      await runConfig(delivery, ["exec", delivery.key, "--", process.execPath, "-e", program, path]);
      const variables = JSON.parse(readFileSync(path, "utf8"));
      return envSource({ prefix: "APP_", variables, allowBlank: true, required: true });
    },
  },
};

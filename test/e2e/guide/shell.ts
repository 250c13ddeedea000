// Runs the commands of a page as a reader would in a terminal.
import assert from "node:assert/strict";
import { launch, mustRun, type TestProcess } from "../../support/process.ts";
import type { Page } from "./pages.ts";

/** Long enough to install packages and build the program, beside the other builds of the nightly suite. */
export const timeoutMs = 570_000;

/** A user's terminal has neither the variables of `npm run`, which name this project, nor those of another cluster. */
const env = Object.fromEntries(
  Object.entries(process.env).filter(
    ([name]) => !/^(npm_(package|lifecycle|config_(local_)?prefix)|QUORATE|ETCD)/.test(name),
  ),
);

/** Returns the page's code blocks of all languages, in order. */
export const codeBlocksOf = ({ text }: Page): string[] =>
  [...text.matchAll(/^```\w+\n(.*?)^```$/gms)].map(([, code]) => code!);

export const blockContaining = (blocks: readonly string[], part: string): string =>
  blocks.find((code) => code.includes(part)) ?? assert.fail(`failed to find a block with ${part}`);

export const runIn = (cwd: string, commands: string) => mustRun("bash", ["-ec", commands], { cwd, env, timeoutMs });

/** As in a terminal, the command has its own process group, and Ctrl-C signals all of it. */
export const startIn = (cwd: string, command: string, variables = {}): TestProcess =>
  launch("bash", ["-c", command], { cwd, env: { ...env, ...variables }, detached: true, stopSignal: "SIGINT" });

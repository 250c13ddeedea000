// Reads and writes the responses recorded from etcd.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../../support/paths.ts";
import type { Answer } from "./client.ts";

const path = join(repositoryRoot, "test", "server", "services", "v2", "etcd-3.5.recorded.json");

export interface Recorded {
  readonly [session: string]: readonly Answer[];
}

export const readRecorded = (): Recorded => JSON.parse(readFileSync(path, "utf8")) as Recorded;

/** Writes one response per line, for readable diffs. */
export function writeRecorded(recorded: Recorded): string {
  const sessions = Object.entries(recorded).map(
    ([name, answers]) =>
      `${JSON.stringify(name)}: [\n${answers.map((answer) => `  ${JSON.stringify(answer)}`).join(",\n")}\n]`,
  );
  writeFileSync(path, `{\n${sessions.join(",\n")}\n}\n`);
  return path;
}

// The recorded samples. Each part is recorded separately, and has its own file, commit and machine.
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { type Results, readResults } from "../realistic/results.ts";

export const partNames = [
  "jobs",
  "loopback",
  "features",
  "sdk",
  "contention",
  "realistic",
  "secure",
  "fleet",
  "crash",
  "memory",
] as const;
export type PartName = (typeof partNames)[number];

/** The rows of the part `secure`. */
export const secureRows = ["put", "get", "put-lone", "put-lone-3-warm"];

export const recordingPath = (part: PartName): string =>
  join(repositoryRoot, `test/bench/record/${part}.recorded.json`);

export const recorded = (part: PartName): Results => readResults(recordingPath(part));

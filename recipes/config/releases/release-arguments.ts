// Run-time checks of the arguments of `ConfigReleases`. They run before anything is read or written.
import { InvalidArgumentError } from "../../../sdk/index.ts";
import { callOptionNames, checkOptions } from "../../../sdk/internal/options.ts";
import { checkPaths } from "../../config/check-paths.ts";
import { isTree } from "../../config/config-tree.ts";
import type { CanarySelector, PublishOptions } from "./release-types.ts";

export const maxMessageLength = 4096;
const historyLimit = 1000;

export const rolloutOptionNames: readonly string[] = [...callOptionNames, "onProgress"];

const publishOptionNames: readonly (keyof PublishOptions)[] = [
  "message",
  "baseVersion",
  "secrets",
  "plainText",
  "restoreSecrets",
  "canary",
  "bakeTime",
  "wait",
  "autoPromote",
  "force",
  "create",
  "maxHistory",
];

/** Checks the options of `method`, which creates a release and also accepts `extraNames`. */
export function checkPublishOptions(options: PublishOptions, method: string, extraNames: readonly string[] = []): void {
  checkOptions(options, [...rolloutOptionNames, ...publishOptionNames, ...extraNames], method);
  if (options.canary !== undefined) checkSelector(options.canary);
  checkWait(options);
  checkInteger(options.baseVersion, "baseVersion", 0);
  checkInteger(options.maxHistory, "maxHistory", 2, historyLimit);
  checkMessage(options.message);
  checkPaths(options, ["secrets", "plainText", "restoreSecrets"]);
}

export function checkSelector(selector: CanarySelector): void {
  checkOptions(selector, ["instances", "labels", "percent"], "canary");
  const { instances, labels, percent } = selector as { [name: string]: unknown };
  const isString = (value: unknown): boolean => typeof value === "string";
  const isValid =
    (Array.isArray(instances) && instances.length > 0 && instances.every(isString)) ||
    (isTree(labels) && Object.keys(labels).length > 0 && Object.values(labels).every(isString)) ||
    (typeof percent === "number" && percent > 0 && percent <= 100);
  if (isValid && Object.keys(selector).length === 1) return;
  throw new InvalidArgumentError(
    "invalid canary: expected one of non-empty `instances`, non-empty `labels`, both with strings, and `percent` above 0 and at most 100",
  );
}

/** These options decide whether a release reaches all instances, so a value that is merely truthy is rejected. */
export function checkWait({ wait, autoPromote }: Pick<PublishOptions, "wait" | "autoPromote">): void {
  for (const [name, value] of Object.entries({ wait, autoPromote })) {
    if (value === undefined || typeof value === "boolean") continue;
    throw new InvalidArgumentError(`invalid ${name}: expected a boolean, got ${JSON.stringify(value)}`);
  }
  if (autoPromote !== undefined && !wait) {
    throw new InvalidArgumentError("invalid autoPromote: only a call that waits can promote; pass wait: true");
  }
}

export function checkInteger(value: number | undefined, name: string, min: number, max = 2 ** 32): void {
  if (value === undefined || (Number.isInteger(value) && value >= min && value <= max)) return;
  throw new InvalidArgumentError(`invalid ${name}: expected an integer from ${min} to ${max}, got ${value}`);
}

export function checkMessage(message: string | undefined): void {
  if (message === undefined || (typeof message === "string" && message.length <= maxMessageLength)) return;
  throw new InvalidArgumentError(`invalid message: expected a string of at most ${maxMessageLength} characters`);
}

// The error for a failed `apply`. What the callback throws may hold secrets: drivers quote their connection string, and
// HTTP clients attach the whole request.
import { inspect } from "node:util";
import { reasonOf } from "../errors.ts";
import { ConfigError } from "./config-error.ts";
import { maskTexts } from "./config-tree.ts";

/** Longer chains of causes are cut off, which also ends a cycle. */
const maxCauseDepth = 8;

/** `secrets` are the texts of the configuration's secrets. */
export function applyFailure(thrown: unknown, secrets: string[]): ConfigError {
  const mask = (text: string): string => maskTexts(text, secrets);
  // A command that has no `apply` of the user words the failure itself.
  const isWorded = thrown instanceof ConfigError && thrown.code === "CONFIG_APPLY_FAILED";
  const message = mask(isWorded ? thrown.message : `\`apply\` failed: ${reasonOf(thrown)}`);
  const cause = secrets.length === 0 ? thrown : withoutSecrets(thrown, mask, maxCauseDepth);
  return new ConfigError("CONFIG_APPLY_FAILED", message, [], { cause, retryable: true });
}

/** Returns `value` itself if it certainly holds no secret. Objects other than errors are dropped: they may encode one. */
function withoutSecrets(value: unknown, mask: (text: string) => string, depth: number): unknown {
  if (Object(value) !== value) return mask(String(value)) === String(value) ? value : mask(String(value));
  if (depth === 0) return undefined;
  if (Array.isArray(value) && value.every((item) => item instanceof Error)) {
    const items = value.map((item) => withoutSecrets(item, mask, depth - 1));
    return items.every((item, index) => item === value[index]) ? value : items;
  }
  if (!(value instanceof Error)) return undefined;
  const copy = new Error();
  const printed = inspect(value, { maxStringLength: null });
  let isSafe = mask(printed) === printed;
  for (const name of new Set(["name", "message", "stack", ...Reflect.ownKeys(value)])) {
    const original = readProperty(value, name);
    const safe = withoutSecrets(original, mask, depth - 1);
    isSafe &&= Object.is(safe, original);
    const enumerable = Object.prototype.propertyIsEnumerable.call(value, name);
    if (safe !== undefined) Object.defineProperty(copy, name, { value: safe, enumerable, writable: true });
  }
  return isSafe ? value : copy;
}

/** The error of a getter stands for its value, so that it does not replace the failure of `apply`. */
function readProperty(error: Error, name: string | symbol): unknown {
  try {
    return Reflect.get(error, name);
  } catch (thrown) {
    return thrown;
  }
}

/** Returns the error of `loadConfig` if the sources have failed with `error`, and then `substitute` with `failure`. */
export function bothFailed(error: ConfigError, substitute: string, failure: ConfigError): ConfigError {
  const failedApply = [error, failure].find(({ code }) => code === "CONFIG_APPLY_FAILED");
  const isInvalid = failure.code !== "CONFIG_APPLY_FAILED";
  const verdict = !isInvalid ? "failed too" : failedApply === undefined ? "is also invalid" : "is invalid";
  // The cluster may still deliver usable values if it is only unavailable.
  const { code } = error.code === "CONFIG_UNAVAILABLE" ? error : (failedApply ?? error);
  return new ConfigError(
    code as ConstructorParameters<typeof ConfigError>[0],
    `${error.message}; ${substitute} ${verdict}: ${failure.message}`,
    isInvalid ? failure.issues : error.issues,
    { cause: failedApply === undefined ? error : failedApply.cause, retryable: error.retryable || !isInvalid },
  );
}

// The `servicePrefix` setting, which has the same values as an option, a flag, a variable and a field of a context.
import { InvalidArgumentError } from "../errors.ts";

export const defaultServicePrefix = "services/";

/**
 * Returns the key prefix that a setting selects. No prefix is spelled `none`, because an empty variable counts as unset.
 *
 * @throws {InvalidArgumentError} Unless the setting is `none` or ends with a slash: with `services`, the instances of
 *   `billing` would be stored under `servicesbilling/`.
 */
export function parseServicePrefix(setting: string = defaultServicePrefix): string {
  if (setting === "none") return "";
  if (typeof setting === "string" && setting.endsWith("/")) return setting;
  const example = typeof setting === "string" && setting !== "" ? `${setting}/` : defaultServicePrefix;
  throw new InvalidArgumentError(
    `invalid service prefix ${JSON.stringify(setting)}: it must end with a slash; ` +
      `use ${JSON.stringify(example)}, or "none" for no prefix`,
  );
}

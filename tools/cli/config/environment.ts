// Converts configuration values to environment variables for `config exec`. The names are those that `envSource` reads.
import { type ConfigTree, fold, isTree, pathText, variableName } from "../../../recipes/for-tools.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";

/** Linux's limit for one `NAME=value` string, including its terminator (MAX_ARG_STRLEN). */
const maxVariableBytes = 128 * 1024;

const invalid = (message: string): CommandError => new CommandError(message, exitStatus.invalidInput);

/**
 * With the prefix `APP_`, `http.timeoutMs` becomes `APP_HTTP__TIMEOUT_MS`. Arrays are JSON, and null is omitted.
 *
 * @throws CommandError if two paths have the same name, or a value cannot be passed to a program. It contains no values.
 */
export function toVariables(values: ConfigTree, prefix: string): Record<string, string> {
  const variables = new Map<string, { readonly path: string; readonly text: string }>();
  const visit = (value: unknown, segments: readonly string[]): void => {
    if (isTree(value)) {
      for (const [segment, child] of Object.entries(value)) visit(child, [...segments, segment]);
      return;
    }
    if (value === null) return;
    const [name, path] = [variableName(prefix, segments), pathText(segments)];
    const text = typeof value === "string" ? value : JSON.stringify(value);
    const other = variables.get(name);
    if (other !== undefined) throw invalid(`${other.path} and ${path} both map to the variable ${name}`);
    if (text.includes("\0")) throw invalid(`${path} contains a NUL character, which a variable cannot hold`);
    if (Buffer.byteLength(`${name}=${text}`) >= maxVariableBytes) {
      throw invalid(`${path} exceeds the size limit of a variable, ${maxVariableBytes} bytes`);
    }
    variables.set(name, { path, text });
  };
  visit(values, []);
  return Object.fromEntries([...variables].map(([name, { text }]) => [name, text]));
}

/** Adds `variables` to `inherited`. `APP_baseURL` also replaces `APP_BASE_URL`, which names the same setting. */
export function overrideVariables<T>(inherited: Record<string, T>, variables: Record<string, string>, prefix: string) {
  const settingOf = (name: string): string => name.split("__").map(fold).join("__");
  // Without a prefix, the setting `Path` would remove PATH.
  const replaced = new Set(prefix === "" ? [] : Object.keys(variables).map(settingOf));
  const kept = Object.entries(inherited).filter(
    ([name]) => !(name.startsWith(prefix) && replaced.has(settingOf(name))),
  );
  return { ...Object.fromEntries(kept), ...variables };
}

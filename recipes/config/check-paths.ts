// Run-time checks of the paths in arguments.
import { InvalidArgumentError } from "../../sdk/index.ts";
import { type Path, parsePath, parsePattern, pathSyntax } from "./config-path.ts";

/** @throws {InvalidArgumentError} `text` is malformed or has a wildcard. */
export function requirePath(text: string): Path {
  const path = parsePath(text);
  if (path === undefined) throw new InvalidArgumentError(`invalid path ${text}: ${pathSyntax}`);
  return path;
}

/** Checks the options `names`, which are lists of paths that may have wildcards. */
export function checkPaths<Options>(options: Options, names: readonly (keyof Options & string)[]): void {
  for (const name of names) {
    const paths: unknown = options[name] ?? [];
    if (!Array.isArray(paths) || !paths.every((path) => typeof path === "string")) {
      throw new InvalidArgumentError(`invalid ${name}: expected an array of paths`);
    }
    const malformed = paths.find((path) => parsePattern(path) === undefined);
    if (malformed !== undefined) throw new InvalidArgumentError(`invalid path ${malformed} in ${name}: ${pathSyntax}`);
  }
}

// Node.js strips types, but does not compile decorators.
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { fileURLToPath } from "node:url";
import { transformSync } from "rolldown/utils";

/**
 * Imports a module that uses TypeScript's experimental decorators, as NestJS applications do.
 * @throws Error if the module does not compile.
 */
export async function importDecorated(url: URL): Promise<void> {
  const path = fileURLToPath(url);
  const { code, errors } = transformSync(path, readFileSync(path, "utf8"), {
    decorator: { legacy: true, emitDecoratorMetadata: true },
    helpers: { mode: "External" },
  });
  if (errors.length > 0) throw new AggregateError(errors, `failed to compile ${path}`);
  const hooks = registerHooks({
    load: (loaded, context, next) =>
      loaded === url.href ? { format: "module", source: code, shortCircuit: true } : next(loaded, context),
  });
  await import(url.href).finally(() => hooks.deregister());
}

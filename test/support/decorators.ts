// Node.js strips types, but does not compile decorators.
import { registerHooks } from "node:module";
import { fileURLToPath } from "node:url";
import { build } from "rolldown";

/**
 * Imports a module that uses TypeScript's experimental decorators, as NestJS applications do.
 * @throws Error if the module does not compile.
 */
export async function importDecorated(url: URL): Promise<void> {
  const input = fileURLToPath(url);
  const { output } = await build({
    input,
    // Only the helpers of the decorators are bundled.
    external: (id) => id !== input && !id.includes("@oxc-project"),
    makeAbsoluteExternalsRelative: false,
    platform: "node",
    treeshake: false,
    write: false,
  });
  const hooks = registerHooks({
    load: (loaded, context, next) =>
      loaded === url.href ? { format: "module", source: output[0].code, shortCircuit: true } : next(loaded, context),
  });
  await import(url.href).finally(() => hooks.deregister());
}

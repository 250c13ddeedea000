// The flag with which a command accepts any namespace.
import type { NamespaceOverride } from "../../../sdk/internal/namespace.ts";
import type { FlagValues } from "./flag-values.ts";
import { allowUnterminatedFlag } from "./global-flags.ts";

export const namespaceOverrideOf = (flags: FlagValues): NamespaceOverride => ({
  isSet: flags.boolean(allowUnterminatedFlag.name),
  spelling: `--${allowUnterminatedFlag.name}`,
});

// Derives the Envoy settings of a service from those of its instances. `quorate explain service` uses the same rules.
import { type EnvoySettings, readEnvoySettings } from "../../../recipes/for-tools.ts";

export interface SettingsChoice<I> {
  /** `undefined` if no instance has valid settings. */
  readonly settings: EnvoySettings | undefined;
  /** The instances that have these settings. */
  readonly agreeing: readonly I[];
  /** The instances that have other valid settings. */
  readonly overruled: readonly I[];
  /** The instances with invalid settings, which only another client library can have written. */
  readonly invalid: readonly { readonly instance: I; readonly reason: string }[];
}

/**
 * Chooses the most common settings among the instances that have any. During a rolling deploy, the settings therefore
 * change once. The choice does not depend on the order of registration, so all servers make the same one.
 */
export function chooseSettings<I extends { readonly metadata: unknown }>(instances: readonly I[]): SettingsChoice<I> {
  const groups = new Map<string, { readonly settings: EnvoySettings; readonly members: I[] }>();
  const invalid: { instance: I; reason: string }[] = [];
  for (const instance of instances) {
    try {
      const settings = readEnvoySettings(instance.metadata);
      if (settings === undefined) continue;
      const key = JSON.stringify(settings);
      if (!groups.has(key)) groups.set(key, { settings, members: [] });
      groups.get(key)!.members.push(instance);
    } catch (error) {
      invalid.push({ instance, reason: (error as Error).message });
    }
  }
  const [chosen, ...others] = [...groups.keys()]
    .sort()
    .map((key) => groups.get(key)!)
    .sort((a, b) => b.members.length - a.members.length);
  const overruled = others.flatMap(({ members }) => members);
  return { settings: chosen?.settings, agreeing: chosen?.members ?? [], overruled, invalid };
}

// Declares the flags of etcd that a member accepts without implementing them. See `FlagEffect`.
import { type Flag, type FlagType, flag } from "../flag.ts";

export const noEffect = (declared: Flag, reason: string): Flag => ({
  ...declared,
  effect: { kind: "no-effect", reason },
});

export const unsupported = (declared: Flag, reason: string): Flag => ({
  ...declared,
  effect: { kind: "unsupported", reason },
});

/** Declares a deprecated alias of another flag or of a feature gate. */
export const renamed = (name: string, type: FlagType, target: string, gate?: string): Flag => ({
  ...flag[type](name, `Deprecated alias of --${target}${gate === undefined ? "" : `=${gate}=true`}.`, ""),
  effect: { kind: "renamed", target, ...(gate === undefined ? {} : { gate }) },
});

export const ignored = (name: string): Flag => ({
  ...flag.string(name, "Ignored, as in etcd."),
  effect: { kind: "ignored" },
});

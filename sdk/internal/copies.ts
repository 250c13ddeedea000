// Lets several copies of this package in one process work on the same objects. Bundlers make such copies: Next.js has
// one for instrumentation.ts and one for the routes. Each copy has its own classes and module variables, so `instanceof`
// and a WeakMap in a module would not recognize a client or an error from another copy. Registered symbols are the same
// in all copies, and unlike class names they survive minification.
import { packageVersion } from "../version.ts";

const versionKey = Symbol.for("quorate.version");
const stateKey = Symbol.for(`quorate.state@${packageVersion}`);

interface Marked {
  readonly [versionKey]?: string;
  readonly [stateKey]?: Map<string, unknown>;
}

/**
 * Makes `instanceof` with `type` also true for instances of the class that another copy branded with `name`, and records
 * the package's version on the instances. Call it in a static block. A subclass without a brand of its own, such as an
 * application's, keeps the ordinary `instanceof`.
 */
export function brand(type: { readonly prototype: object }, name: string): void {
  const classKey = Symbol.for(`quorate.class.${name}`);
  Object.defineProperties(type.prototype, { [classKey]: { value: true }, [versionKey]: { value: packageVersion } });
  Object.defineProperty(type, Symbol.hasInstance, {
    value(this: unknown, value: unknown): boolean {
      if (this !== type) return Function.prototype[Symbol.hasInstance].call(this, value);
      return typeof value === "object" && value !== null && classKey in value;
    },
  });
}

/** Returns the version of the copy that created `value`, or `undefined` if its class has no {@link brand}. */
export const versionOf = (value: unknown): string | undefined => (value as Marked | undefined)?.[versionKey];

/**
 * Returns the state that all copies of this version keep on `owner` under `name`, and creates it on first use. The owner
 * is a client, a session or another object of ours, or `globalThis` for the state of the process.
 */
export function sharedState<State extends object>(owner: object, name: string, create: () => State): State {
  let states = (owner as Marked)[stateKey];
  if (states === undefined) {
    states = new Map();
    Object.defineProperty(owner, stateKey, { value: states });
  }
  return states.getOrInsertComputed(name, create) as State;
}

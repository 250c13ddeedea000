// Finds the instances that were registered through the Consul API. Heartbeats and deregistrations carry only an ID,
// without the service name.
import type { Instance } from "../../instance.ts";
import { differenceOf } from "../../instance-difference.ts";
import type { RegistryView } from "../../registry-view.ts";
import type { Origin } from "./origin.ts";

export class RegistrationIndex {
  readonly #view: RegistryView;
  readonly #unsubscribe: () => void;
  readonly #byService = new Map<string, readonly Instance[]>();
  readonly #byKey = new Map<string, Set<Instance>>();
  #size = 0;

  constructor(view: RegistryView, onChange: () => void) {
    this.#view = view;
    this.#update(view.allNames);
    this.#unsubscribe = view.onChange((names) => {
      this.#update(names);
      onChange();
    });
  }

  get size(): number {
    return this.#size;
  }

  all(): readonly Instance[] {
    return [...this.#byService.values()].flat();
  }

  /** Returns all registrations of a caller, oldest first. */
  of({ scope, formerScope }: Origin): readonly Instance[] {
    const current = this.#find(scope);
    const ids = new Set(current.map(({ consul }) => consul!.id));
    const former = this.#find(formerScope).filter(({ consul }) => !ids.has(consul!.id));
    return [...current, ...former].sort((a, b) => Number(a.createRevision - b.createRevision));
  }

  byId(origin: Origin, id: string): readonly Instance[] {
    return this.#findIn(origin, `service ${id}`);
  }

  byCheck(origin: Origin, checkId: string): readonly Instance[] {
    return this.#findIn(origin, `check ${checkId}`);
  }

  close(): void {
    this.#unsubscribe();
  }

  #findIn({ scope, formerScope }: Origin, subject: string): readonly Instance[] {
    const current = this.#find(`${scope} ${subject}`);
    return current.length > 0 ? current : this.#find(`${formerScope} ${subject}`);
  }

  #find(key: string): readonly Instance[] {
    return [...(this.#byKey.get(key) ?? [])];
  }

  #update(names: Iterable<string>): void {
    for (const name of names) {
      const before = this.#byService.get(name) ?? [];
      const after = this.#view.allInstances(name).filter(({ consul }) => consul !== undefined);
      const { removed, added } = differenceOf(before, after);
      for (const instance of removed) {
        for (const key of keysOf(instance)) {
          const instances = this.#byKey.get(key)!;
          instances.delete(instance);
          if (instances.size === 0) this.#byKey.delete(key);
        }
      }
      for (const instance of added) {
        for (const key of keysOf(instance)) this.#byKey.getOrInsertComputed(key, () => new Set()).add(instance);
      }
      this.#size += after.length - before.length;
      if (after.length === 0) this.#byService.delete(name);
      else this.#byService.set(name, after);
    }
  }
}

function keysOf({ consul, checks }: Instance): ReadonlySet<string> {
  const { scope, id } = consul!;
  return new Set([scope, `${scope} service ${id}`, ...checks.map((check) => `${scope} check ${check.id}`)]);
}

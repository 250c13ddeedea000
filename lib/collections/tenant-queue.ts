// A queue in which tenants take turns, so that the backlog of one does not delay the others. Each tenant's items are in FIFO
// order.

/** Identifies a user that has a share; see {@link ConnectionAccount.tenant}. All other clients count as one: undefined. */
export type Tenant = object | undefined;

interface Entry<Item> {
  readonly item: Item;
  next: Entry<Item> | undefined;
}

export class TenantQueue<Item> {
  /** The tenants that have items, in round-robin order. */
  readonly #lists = new Map<Tenant, { first: Entry<Item>; last: Entry<Item> }>();

  get isEmpty(): boolean {
    return this.#lists.size === 0;
  }

  push(tenant: Tenant, item: Item): void {
    const entry = { item, next: undefined };
    const list = this.#lists.get(tenant);
    if (list === undefined) {
      this.#lists.set(tenant, { first: entry, last: entry });
      return;
    }
    list.last.next = entry;
    list.last = entry;
  }

  /** Removes and returns the next item, and moves its tenant to the back of the rotation. */
  shift(): Item | undefined {
    for (const [tenant, list] of this.#lists) {
      const { item, next } = list.first;
      this.#lists.delete(tenant);
      if (next !== undefined) {
        list.first = next;
        this.#lists.set(tenant, list);
      }
      return item;
    }
    return undefined;
  }
}

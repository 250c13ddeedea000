// `EndpointGroups` agrees with a scan of the list, but reads that list only once.
import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { test } from "node:test";
import type { Resolver, ServiceEndpoint } from "../../../../recipes/index.ts";
import { EndpointGroups } from "../../../../recipes/registry/calls/endpoint-groups.ts";
import { fc } from "../../../support/fast-check.ts";

const addresses = ["a", "b", "c"];
const changes = fc.array(
  fc.record({
    key: fc.constantFrom("1", "2", "3", "4"),
    address: fc.option(fc.constantFrom(...addresses)),
    isExpired: fc.boolean(),
  }),
);

test("a change reaches exactly the listeners of the groups that it touches", () => {
  const property = fc.property(changes, (steps) => {
    const listed = new Map([["1", { key: "1", address: "a" } as ServiceEndpoint]]);
    let scans = 0;
    const get = (): ServiceEndpoint[] => {
      scans += 1;
      return [...listed.values()];
    };
    const resolver = Object.defineProperty(new EventEmitter(), "endpoints", { get });
    const groups = new EndpointGroups(resolver as unknown as Resolver, ({ address }) => address);
    const notified = new Map<string, boolean>();
    for (const address of addresses) groups.watch(address, (hasExpired) => notified.set(address, hasExpired));
    assert(groups.has("a"));
    for (const { key, address, isExpired } of steps) {
      const old = listed.has(key) ? [listed.get(key)!] : [];
      const next = address === null ? [] : [{ key, address } as ServiceEndpoint];
      listed.delete(key);
      for (const endpoint of next) listed.set(key, endpoint);
      const [added, updated] = old.length === 0 ? [next, []] : [[], next];
      const removed = next.length === 0 ? old : [];
      const expired = isExpired ? removed : [];
      notified.clear();
      resolver.emit("change", { added, updated, removed, expired });
      assert.deepEqual(notified, new Map([...old, ...next].map((each) => [each.address, expired.length > 0])));
      const isListed = (group: string): boolean => [...listed.values()].some((each) => each.address === group);
      assert.deepEqual(
        addresses.filter((group) => groups.has(group)),
        addresses.filter(isListed),
      );
    }
    assert.equal(scans, 1);
  });
  return fc.assert(property);
});

import assert from "node:assert/strict";
import { test } from "node:test";
import { rows } from "./rows.ts";
import type { Store } from "./stores/store.ts";

const measure = (name: string, store: Partial<Store>): Promise<number> =>
  rows.find((row) => row.name === name)!.measure({ open: async () => store as Store, name, durationMs: 0 });

test("handoffs fail with a lock that excludes nobody", async () => {
  await assert.rejects(measure("handoff", { runExclusive: (_, work) => work() }), /two clients hold one lock/);
});

test("a registration fails if a caller counts the instance but does not list it", async () => {
  let notify: (count: number) => void = () => undefined;
  let count = 0;
  const store: Partial<Store> = {
    register: async () => notify(++count),
    async watchService(_, onChange) {
      notify = onChange;
      return () => [];
    },
  };
  await assert.rejects(measure("register", store), /a caller lacks the new instance/);
});

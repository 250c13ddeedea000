// Stalls the stages that delay the events after a wide delete.
import { mock } from "node:test";
import type { StateMachine } from "../../server/core/state/state-machine.ts";
import { WatchHub } from "../../server/core/watch/watch-hub.ts";

const restoring = (methods: readonly { mock: { restore(): void } }[]): Disposable => ({
  [Symbol.dispose]: () => {
    for (const method of methods) method.mock.restore();
  },
});

export const stalls: Record<string, (machines: readonly StateMachine[]) => Disposable> = {
  "a wide delete": (machines) => restoring(machines.map((one) => mock.method(one, "stepDeletion", () => undefined))),
  "the replay of a wide delete": () => restoring([mock.method(WatchHub.prototype, "catchUp", () => true)]),
};

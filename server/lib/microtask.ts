// Captures `queueMicrotask` at load time. Test runners replace it when they install fake timers, and an embedded server
// must keep running. system-clock.ts and system-timer.ts capture their globals for the same reason.
export const { queueMicrotask } = globalThis;

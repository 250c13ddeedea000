// Captures `queueMicrotask` at load time. Test runners replace it when they install fake timers, and an embedded server
// must keep running. system-clock.ts captures its globals for the same reason.
export const { queueMicrotask } = globalThis;

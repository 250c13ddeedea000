import { launch, type TestProcess } from "../../support/process.ts";
import type { Launch } from "./outcomes.ts";

/** Starts a long-running third-party program. It always gets SIGTERM first, because it may have children to stop. */
export const startBackground = ({ program, args, env }: Launch): TestProcess =>
  launch(program, args, {
    env: { ...process.env, ...env },
    maxOutputBytes: 20_000,
    stopTimeoutMs: 60_000,
    cleanupSignal: "SIGTERM",
  });

// `run`: gives a program in any language registration, configuration, locks and calls by name.
import type { Command } from "../client/command.ts";
import { readPlan, runFlags } from "../run/arguments.ts";

export const commands: readonly Command[] = [
  {
    name: "run",
    usage: "[-- program args...]",
    summary: "Runs a program, registers it, and serves it locks, services and settings over HTTP",
    details:
      "The program finds the API in QUORATECTL_API_URL, and sends QUORATECTL_API_TOKEN in the header Quorate-Token. " +
      "/v1/openapi.json describes the API. A program that loses a lock and does not release it is stopped. Exits with the status of " +
      "the program, or with 1 if it had to be stopped. Without a program, serves one that runs elsewhere, as in a pod.\n\n" +
      "Example: quorate run --name reports --address 10.0.0.7:8080 --check-http http://127.0.0.1:8080/health " +
      "--config releases/reports -- python app.py",
    isExperimental: true,
    flags: runFlags,
    async run(context) {
      const plan = readPlan(context);
      // Help and completion load every command, and need no HTTP server.
      const { runProgram } = await import("../run/run-program.ts");
      await runProgram(context, plan);
    },
  },
];

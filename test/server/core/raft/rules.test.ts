// Runs each Raft rule as a test.
import { test } from "node:test";
import { rules } from "./rules.ts";

for (const { title, run } of rules) test(title, run);

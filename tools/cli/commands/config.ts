// `config`: publishes configuration releases, and delivers configuration to programs that do not use the SDK.
import type { Command } from "../client/command.ts";
import { deliveryCommands } from "../config/deliver.ts";
import { inspectCommands } from "../config/inspect.ts";
import { releaseCommands } from "../config/release.ts";

export const commands: readonly Command[] = [...inspectCommands, ...releaseCommands, ...deliveryCommands];

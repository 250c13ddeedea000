// `version`: of this program, and of the API that it speaks.
import { defaultApiVersion } from "../../config.ts";
import { productVersion } from "../../version.ts";
import type { CommandContext } from "../client/context.ts";

export async function run(context: CommandContext): Promise<void> {
  const [major, minor] = defaultApiVersion.split(".");
  await context.out.write(`quorate version: ${productVersion}\nAPI version: ${major}.${minor}\n`);
}

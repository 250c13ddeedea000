import type { Client } from "../../../sdk/index.ts";
import { runDoctor } from "../../../tools/diagnostics/index.ts";
import { waitFor } from "../../support/wait.ts";
import { unhurried } from "./each-server.ts";

/** Creates the user `root` with the password `secret` and enables auth on a cluster. */
export async function enableAccounts(client: Client): Promise<void> {
  // Retry, because a leader change makes a step's outcome unknown. Auth is enabled only after the other steps.
  await waitFor("auth is enabled", async () => {
    await client.auth.users.add("root", "secret").catch(() => undefined);
    await client.auth.users.grantRole("root", "root").catch(() => undefined);
    await client.auth.enable().catch(() => undefined);
    return (await runDoctor(client, unhurried))[0]?.code === "login.missing";
  });
}

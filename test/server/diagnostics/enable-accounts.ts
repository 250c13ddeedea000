import type { Client } from "../../../sdk/index.ts";
import { examine } from "../../../server/diagnostics/index.ts";
import { waitFor } from "../../support/wait.ts";
import { unhurried } from "./each-server.ts";

/** Gives a cluster of several members the account `root` with the password `secret`, and asks everybody to log in. */
export async function enableAccounts(client: Client): Promise<void> {
  // A change of leader leaves open whether a step was taken; the last one is taken only after the others.
  await waitFor("there are accounts", async () => {
    await client.auth.users.add("root", "secret").catch(() => undefined);
    await client.auth.users.grantRole("root", "root").catch(() => undefined);
    await client.auth.enable().catch(() => undefined);
    return (await examine(client, unhurried))[0]?.code === "login.missing";
  });
}

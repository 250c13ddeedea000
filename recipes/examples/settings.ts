// Live configuration shared by all programs of the shop. Change it at runtime with:
//   quorate put config/shop/discountPercent 20
import { cluster, defaults, env, loadConfig } from "quorate/recipes";
import type { Client } from "quorate/sdk";
import { z } from "zod";

const settings = z.object({
  discountPercent: z.number().min(0).max(100),
  reportEveryMs: z.number().int().positive(),
});

export const loadSettings = (client: Client) =>
  loadConfig({
    schema: settings,
    sources: [
      defaults({ discountPercent: 0, reportEveryMs: 1000 }),
      env({ prefix: "SHOP_" }),
      cluster(client, { prefix: "config/shop/" }),
    ],
  });

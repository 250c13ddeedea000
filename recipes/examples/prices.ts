// The prices service. GET /prices/ARTICLE returns the current price, which rises with the sales reported by the shop.
import { Registry } from "quorate/recipes";
import { connect } from "quorate/sdk";
import { read, serve } from "./service.ts";
import { loadSettings } from "./settings.ts";

const basePrice = 100;

const client = await connect(process.env["SHOP_ENDPOINT"] ?? "http://127.0.0.1:2379");
const settings = await loadSettings(client);
const shop = await new Registry(client).resolve("shop");

await serve(client, "prices", async (route) => {
  const article = /^GET \/prices\/(\w+)$/.exec(route)?.[1];
  if (article === undefined) return undefined;
  const { sold } = await read<{ sold: number }>(shop, `/sold/${article}`);
  // Read on every request, because the configuration can change at any time.
  const { discountPercent } = settings.current;
  return { article, price: ((basePrice + sold) * (100 - discountPercent)) / 100 };
});

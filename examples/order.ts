// Schema of the orders that the shop queues for the workers.
import { z } from "zod";

export const order = z.object({ number: z.number().int(), article: z.string(), price: z.number() });

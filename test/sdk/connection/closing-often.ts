// Repeatedly opens a client with a watch and closes it as soon as a response arrives.
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";

const [endpoint, rounds] = process.argv.slice(2);
for (let round = 0; round < Number(rounds); round++) {
  const client = await connect({ endpoints: endpoint!, connectTimeout: "20s" });
  const registry = new Registry(client);
  await registry.register({ service: `s${round}`, address: "10.0.0.7:80" });
  await registry.resolve(`s${round}`);
  await client.close();
}

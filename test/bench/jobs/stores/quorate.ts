import { importClient } from "../../systems/packaged-client.ts";
import type { OpenStore } from "./store.ts";

export const open: OpenStore = async ({ endpoint, directory }) => {
  const { clusterSource, connect, loadConfig, Mutex, Registry } = await importClient(directory!);
  const client = await connect(endpoint);
  const registry = new Registry(client);
  const registrations = new Map<string, { close(): Promise<void> }>();
  return {
    async register(service, { id, host, port }) {
      registrations.set(`${service}/${id}`, await registry.register({ service, id, address: `${host}:${port}` }));
    },
    deregister: (service, id) => registrations.get(`${service}/${id}`)!.close(),
    async watchService(service, onChange) {
      const resolver = await registry.resolve(service);
      let count = resolver.endpoints.length;
      resolver.on("change", ({ added, removed }) => {
        count += added.length - removed.length;
        onChange(count);
      });
      onChange(count);
      return () => resolver.endpoints;
    },
    putSetting: (name, value) => client.kv.put(`config/${name}/value`, JSON.stringify(value)),
    async watchSetting(name, onChange) {
      const { z } = await import("zod");
      const sources = [clusterSource(client, { prefix: `config/${name}/` })];
      const config = await loadConfig({ schema: z.object({ value: z.number() }), sources });
      config.on("change", ({ value }) => onChange(value));
      onChange(config.current.value);
    },
    runExclusive: (name, work) => new Mutex(client, `locks/${name}`).runExclusive(work),
    close: () => client.close(),
  };
};

// Readers use blocking queries, and locks follow Consul's guide to leader election with sessions.
import { once } from "node:events";
import Consul from "consul";
import type { OpenStore } from "./store.ts";

/** The package's types lack these fields. */
type LockEntry = { readonly Session?: string; readonly ModifyIndex: number };

export const open: OpenStore = async ({ endpoint }) => {
  const { hostname, port } = new URL(endpoint);
  const consul = new Consul({ host: hostname, port: Number(port) });
  const watches: ReturnType<Consul["watch"]>[] = [];
  const registered = new Set<string>();
  let session: Promise<{ ID: string }> | undefined;

  /** Resolves after the first result. */
  async function watch<T>(query: Parameters<Consul["watch"]>[0], onChange: (result: T) => void): Promise<void> {
    const watcher = consul.watch(query).on("change", onChange);
    watches.push(watcher);
    await once(watcher, "change");
  }

  async function untilFree(key: string): Promise<void> {
    let entry: LockEntry | null = await consul.kv.get(key);
    while (entry?.Session !== undefined) {
      const query = { key, index: String(entry.ModifyIndex) };
      entry = await consul.kv.get(query);
    }
  }

  return {
    async register(name, instance) {
      const id = `${name}-${instance.id}`;
      const check = { name: "alive", ttl: "10m", timeout: "1s", status: "passing" };
      await consul.agent.service.register({ name, id, address: instance.host, port: instance.port, check });
      registered.add(id);
    },
    deregister(name, id) {
      registered.delete(`${name}-${id}`);
      return consul.agent.service.deregister(`${name}-${id}`);
    },
    async watchService(service, onChange) {
      let entries: readonly { Service: { Port: number } }[] = [];
      const query = { method: consul.health.service, options: { service, passing: "true" } };
      await watch(query, (result: typeof entries) => {
        entries = result;
        onChange(entries.length);
      });
      return () => entries.map(({ Service }) => ({ port: Service.Port }));
    },
    putSetting: (name, value) => consul.kv.set(`config/${name}`, JSON.stringify(value)),
    watchSetting: (name, onChange) =>
      watch({ method: consul.kv.get, options: { key: `config/${name}` } }, ({ Value }: { Value: string }) =>
        onChange(JSON.parse(Value)),
      ),
    async runExclusive(name, work) {
      // No client lives long enough to renew it.
      session ??= consul.session.create({ ttl: "10m" });
      const { ID } = await session;
      const key = `locks/${name}`;
      while (!(await consul.kv.set({ key, value: "", acquire: ID }))) await untilFree(key);
      await work();
      if (!(await consul.kv.set({ key, value: "", release: ID })))
        throw new Error(`failed to release ${key}: not held`);
    },
    async close() {
      for (const watcher of watches) watcher.end();
      for (const id of registered) await consul.agent.service.deregister(id);
      if (session !== undefined) await consul.session.destroy((await session).ID);
      consul.destroy();
    },
  };
};

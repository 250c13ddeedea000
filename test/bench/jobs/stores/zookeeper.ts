// The recipes of ZooKeeper's documentation: ephemeral nodes for instances, and sequential ones for locks.
import { once } from "node:events";
import { promisify } from "node:util";
import zookeeper from "node-zookeeper-client";
import type { Instance, OpenStore } from "./store.ts";

const { CreateMode, Exception } = zookeeper;
type Watcher = (() => void) | undefined;

/** The package's methods take callbacks, and their overloads defeat the types of `promisify`. */
function withPromises(client: zookeeper.Client) {
  const method = <F>(name: keyof zookeeper.Client): F => promisify(client[name] as () => void).bind(client) as F;
  return {
    create: method<(path: string, data: Buffer | undefined, mode: number) => Promise<string>>("create"),
    mkdirp: method<(path: string) => Promise<unknown>>("mkdirp"),
    remove: method<(path: string) => Promise<void>>("remove"),
    setData: method<(path: string, data: Buffer) => Promise<unknown>>("setData"),
    getData: method<(path: string, watcher?: Watcher) => Promise<Buffer>>("getData"),
    getChildren: method<(path: string, watcher?: Watcher) => Promise<string[]>>("getChildren"),
    exists: method<(path: string, watcher: Watcher) => Promise<unknown>>("exists"),
  };
}

const encode = (value: unknown): Buffer => Buffer.from(JSON.stringify(value));

export const open: OpenStore = async ({ endpoint }) => {
  const client = zookeeper.createClient(new URL(endpoint).host);
  client.connect();
  await once(client, "connected");
  const { create, mkdirp, remove, setData, getData, getChildren, exists } = withPromises(client);

  /** Creates `directory` only if `write` needs it. */
  async function writeIn<T>(directory: string, write: () => Promise<T>): Promise<T> {
    try {
      return await write();
    } catch (error) {
      if ((error as zookeeper.Exception).code !== Exception.NO_NODE) throw error;
      await mkdirp(directory);
      return write();
    }
  }

  return {
    async register(service, instance) {
      const path = `/services/${service}/${instance.id}`;
      await writeIn(`/services/${service}`, () => create(path, encode(instance), CreateMode.EPHEMERAL));
    },
    deregister: (service, id) => remove(`/services/${service}/${id}`),
    async watchService(service, onChange) {
      let instances = new Map<string, Instance>();
      const refresh = async (): Promise<void> => {
        const ids = await getChildren(`/services/${service}`, refresh);
        const next = new Map(ids.map((id) => [id, instances.get(id)!]));
        const read = async (id: string) => next.set(id, JSON.parse(`${await getData(`/services/${service}/${id}`)}`));
        await Promise.all(ids.filter((id) => !instances.has(id)).map(read));
        instances = next;
        onChange(instances.size);
      };
      await refresh();
      return () => [...instances.values()];
    },
    putSetting: (name, value) => writeIn(`/config/${name}`, () => setData(`/config/${name}`, encode(value))),
    watchSetting(name, onChange) {
      const refresh = async (): Promise<void> => onChange(JSON.parse(`${await getData(`/config/${name}`, refresh)}`));
      return refresh();
    },
    async runExclusive(name, work) {
      const lock = `/locks/${name}`;
      const own = await writeIn(lock, () => create(`${lock}/lock-`, undefined, CreateMode.EPHEMERAL_SEQUENTIAL));
      for (;;) {
        const contenders = (await getChildren(lock)).map((child) => `${lock}/${child}`).sort();
        const predecessor = contenders[contenders.indexOf(own) - 1];
        if (predecessor === undefined) break;
        const deletion = Promise.withResolvers<void>();
        if (await exists(predecessor, () => deletion.resolve())) await deletion.promise;
      }
      await work();
      await remove(own);
    },
    async close() {
      client.close();
      await once(client, "disconnected");
    },
  };
};

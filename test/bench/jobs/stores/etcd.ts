// Discovery and settings are bare watches, which parse but validate nothing.
import { Etcd3, type Lease } from "etcd3";
import type { Instance, OpenStore } from "./store.ts";

export const open: OpenStore = async ({ endpoint }) => {
  // grpc-js would otherwise share one connection between all clients of this process.
  const client = new Etcd3({ hosts: endpoint, grpcOptions: { "grpc.use_local_subchannel_pool": 1 } });
  const watchAfter = (revision: string) => client.watch().startRevision(String(BigInt(revision) + 1n));
  let lease: Lease | undefined;
  return {
    async register(service, instance) {
      lease ??= client.lease(15);
      await lease.put(`services/${service}/${instance.id}`).value(JSON.stringify(instance));
    },
    deregister: (service, id) => client.delete().key(`services/${service}/${id}`).exec(),
    async watchService(service, onChange) {
      const prefix = `services/${service}/`;
      const { header, kvs } = await client.getAll().prefix(prefix).exec();
      const instances = new Map<string, Instance>(kvs.map(({ key, value }) => [`${key}`, JSON.parse(`${value}`)]));
      const watcher = await watchAfter(header.revision).prefix(prefix).create();
      watcher.on("put", ({ key, value }) => onChange(instances.set(`${key}`, JSON.parse(`${value}`)).size));
      watcher.on("delete", ({ key }) => {
        instances.delete(`${key}`);
        onChange(instances.size);
      });
      onChange(instances.size);
      return () => [...instances.values()];
    },
    putSetting: (name, value) => client.put(`config/${name}`).value(JSON.stringify(value)).exec(),
    async watchSetting(name, onChange) {
      const { header, kvs } = await client.get(`config/${name}`).exec();
      const watcher = await watchAfter(header.revision).key(`config/${name}`).create();
      watcher.on("put", ({ value }) => onChange(JSON.parse(`${value}`)));
      onChange(JSON.parse(`${kvs[0]!.value}`));
    },
    runExclusive: (name, work) => client.lock(`locks/${name}`).do(work),
    async close() {
      await lease?.revoke();
      client.close();
    },
  };
};

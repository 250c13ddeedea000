// Runs beside another workload, on its client. The process is idle until its connection needs a health check, and then
// makes many calls at once, while the other workload resumes. Each write must have an accurate outcome.
import { isOutage, valuesOf, type Workload } from "./app.ts";
import { Outcomes } from "./delivery.ts";

const key = "data/bursts";

export const bursts: Workload = (cluster) => {
  const { isFaultPhase, note } = cluster.world;
  const outcomes = new Outcomes();
  return {
    async run(app) {
      const call = (): Promise<unknown> => {
        const options = { timeout: app.pick([300, 10_000, 10_000]) };
        if (app.random.below(3) === 0) return app.client.kv.get(key, options);
        const id = String(outcomes.told.size);
        return outcomes.record(id, () => app.client.kv.put(key, id, options));
      };
      for (await app.sleep(8000); isFaultPhase(); await app.sleep(8000)) {
        await app.idle(app.pick([1500, 2000, 4000]));
        // A fault that is waiting for the worst moment strikes as the burst begins.
        void app.dwell();
        const results = await Promise.allSettled(Array.from({ length: app.pick([20, 50, 150]) }, call));
        const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
        for (const error of errors) if (!isOutage(error)) throw error;
        note(errors.length === 0 ? "burst succeeded" : "burst interrupted");
      }
    },
    verify: async () => outcomes.verify(valuesOf(cluster, key)),
  };
};

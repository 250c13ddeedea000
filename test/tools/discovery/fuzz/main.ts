// Fuzzes the DNS server: `npm run fuzz -- dns [PACKETS] [SEED]`. Prints the seed first.
import { fuzzDns } from "./dns-fuzzer.ts";

const count = Number(process.argv[2] ?? 1_000_000);
const seed = Number(process.argv[3] ?? Math.floor(Math.random() * 2 ** 31));
console.log(`fuzzing ${count} packets from seed ${seed}`);
const startedMs = performance.now();
const { answered, ignored } = await fuzzDns(seed, count, (done) => {
  if (done % 100_000 !== 0) return;
  const memory = Math.round(process.memoryUsage().rss / 1024 / 1024);
  console.log(`${done} done, ${Math.round(done / ((performance.now() - startedMs) / 1000))}/s, ${memory} MiB`);
});
console.log(`no fault found: ${answered} answered, ${ignored} ignored`);

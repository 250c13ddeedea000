// npm run tool -- soak [--minutes 60] [--size-mib 1024] [--seed N]
import { randomInt } from "node:crypto";
import yargs from "yargs";
import { soak } from "./soak.ts";

const { minutes, sizeMib, seed } = yargs(process.argv.slice(2))
  .options({
    minutes: { type: "number", default: 60, describe: "Duration of the run" },
    "size-mib": { type: "number", default: 1024, describe: "Largest size of the live keys and values" },
    seed: { type: "number", default: randomInt(2 ** 31), describe: "Seed of the workload; timing still varies" },
  })
  .strict()
  .parseSync();

const printRow = (cells: readonly unknown[]): void =>
  console.log(cells.map((cell) => String(cell).padStart(13)).join(""));
let rounds = 0;
console.error(`seed ${seed}`);
await soak({
  seed,
  durationSeconds: minutes * 60,
  maxLiveBytes: sizeMib * 2 ** 20,
  onRound(record) {
    if (!process.stdout.isTTY) return console.log(JSON.stringify(record));
    if (rounds++ % 25 === 0) printRow(Object.keys(record));
    printRow(Object.values(record));
  },
});
console.error("passed");

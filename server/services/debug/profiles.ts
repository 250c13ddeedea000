// CPU and heap profiles of this process, collected by V8 and encoded for pprof.
import { type HeapProfiler, type Profiler, Session } from "node:inspector/promises";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { encodeProfile, type Frame, type Sample } from "./pprof-format.ts";

/** CPU sampling interval: 100 Hz, as in Go. */
const sampleMicroseconds = 10_000;
/** Average bytes between heap samples, as in Go. */
const heapSampleBytes = 512 * 1024;

export class Profiles {
  readonly #session = new Session();
  readonly #clock: Clock;
  #isBusy = false;

  /** Starts heap sampling immediately, because a heap profile includes only allocations made while sampling. */
  constructor(clock: Clock) {
    this.#clock = clock;
    this.#session.connect();
    void this.#session.post("HeapProfiler.startSampling", { samplingInterval: heapSampleBytes });
  }

  /** Collects a CPU profile for `seconds` or until `signal` aborts. Returns undefined if one is already in progress. */
  async cpu(seconds: number, signal: AbortSignal): Promise<Buffer | undefined> {
    if (this.#isBusy) return undefined;
    this.#isBusy = true;
    try {
      const session = this.#session;
      await session.post("Profiler.enable");
      await session.post("Profiler.setSamplingInterval", { interval: sampleMicroseconds });
      await session.post("Profiler.start");
      await sleepUnref(this.#clock, seconds * 1000, signal);
      const { profile } = await session.post("Profiler.stop");
      await session.post("Profiler.disable");
      return cpuProfile(profile);
    } finally {
      this.#isBusy = false;
    }
  }

  /** Returns a profile of the allocation sites of live objects. */
  async heap(): Promise<Buffer> {
    const { profile } = await this.#session.post("HeapProfiler.getSamplingProfile");
    return heapProfile(profile);
  }

  close(): void {
    this.#session.disconnect();
  }
}

const frameOf = ({ functionName, url, lineNumber }: Profiler.ProfileNode["callFrame"]): Frame => ({
  name: functionName === "" ? "(anonymous)" : functionName,
  file: url,
  line: lineNumber + 1,
});

function cpuProfile({ nodes, startTime, endTime }: Profiler.Profile): Promise<Buffer> {
  const byId = new Map(nodes.map((node) => [node.id, node]));
  const parents = new Map(nodes.flatMap(({ id, children = [] }) => children.map((child) => [child, id] as const)));
  const samples = nodes.flatMap((node): Sample[] => {
    const { hitCount: hits = 0, callFrame } = node;
    if (hits === 0 || callFrame.functionName === "(idle)") return [];
    const stack: Frame[] = [];
    for (let id: number | undefined = node.id; id !== undefined; id = parents.get(id)) {
      stack.push(frameOf(byId.get(id)!.callFrame));
    }
    return [{ stack, values: [hits, hits * sampleMicroseconds * 1000] }];
  });
  return encodeProfile({
    types: [
      ["samples", "count"],
      ["cpu", "nanoseconds"],
    ],
    samples,
    periodNanoseconds: sampleMicroseconds * 1000,
    durationNanoseconds: (endTime - startTime) * 1000,
  });
}

function heapProfile({ head }: HeapProfiler.SamplingHeapProfile): Promise<Buffer> {
  const samplesOf = (node: HeapProfiler.SamplingHeapProfileNode, callers: readonly Frame[]): Sample[] => {
    const stack = [frameOf(node.callFrame), ...callers];
    const calleeSamples = node.children.flatMap((child) => samplesOf(child, stack));
    return node.selfSize > 0 ? [{ stack, values: [node.selfSize] }, ...calleeSamples] : calleeSamples;
  };
  return encodeProfile({ types: [["inuse_space", "bytes"]], samples: samplesOf(head, []) });
}

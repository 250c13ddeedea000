// Encodes stack samples as a gzipped pprof profile.
import { gzipSync } from "node:zlib";

export interface Frame {
  readonly name: string;
  readonly file: string;
  readonly line: number;
}

export interface Sample {
  /** The call stack, innermost frame first. */
  readonly stack: readonly Frame[];
  /** One value for each of the profile's sample types. */
  readonly values: readonly number[];
}

export interface Profile {
  /** The name and unit of each sample value. */
  readonly types: readonly (readonly [name: string, unit: string])[];
  readonly samples: readonly Sample[];
  readonly periodNanoseconds?: number;
  readonly durationNanoseconds?: number;
}

export async function encodeProfile({
  types,
  samples,
  periodNanoseconds,
  durationNanoseconds = 0,
}: Profile): Promise<Buffer> {
  const pprof = await import("pprof-format");
  const stringTable = new pprof.StringTable();
  const valueType = ([name, unit]: readonly [string, string]) =>
    new pprof.ValueType({ type: stringTable.dedup(name), unit: stringTable.dedup(unit) });
  const profile = new pprof.Profile({
    stringTable,
    sampleType: types.map(valueType),
    durationNanos: durationNanoseconds,
    ...(periodNanoseconds === undefined
      ? {}
      : { period: periodNanoseconds, periodType: valueType(["cpu", "nanoseconds"]) }),
  });
  // Each distinct frame becomes one function and one location, with the same ID.
  const ids = new Map<string, number>();
  const locationOf = ({ name, file, line }: Frame): number => {
    const key = `${line} ${name} ${file}`;
    let id = ids.get(key);
    if (id === undefined) {
      id = ids.size + 1;
      ids.set(key, id);
      profile.function.push(
        new pprof.Function({ id, name: stringTable.dedup(name), filename: stringTable.dedup(file) }),
      );
      profile.location.push(new pprof.Location({ id, line: [new pprof.Line({ functionId: id, line })] }));
    }
    return id;
  };
  for (const { stack, values } of samples) {
    profile.sample.push(new pprof.Sample({ locationId: stack.map(locationOf), value: values.map(Math.round) }));
  }
  return gzipSync(profile.encode());
}

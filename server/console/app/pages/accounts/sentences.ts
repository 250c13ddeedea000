// Formats permissions for display.
import type { Permission } from "../../../shared/accounts.ts";
import { texts } from "../../lib/language.ts";

const text = texts({
  en: {
    may: { read: "Read", write: "Write", readwrite: "Read/write" },
    all: "everything",
    below: (key: string) => `everything below ${key}`,
    beginning: (key: string) => `prefix ${key}`,
    key: (key: string) => `key ${key}`,
    range: (key: string, end: string) => `range [${key}, ${end})`,
    from: (key: string) => `all keys from ${key}`,
    join: (may: string, place: string) => `${may} ${place}`,
  },
  zh: {
    may: { read: "读取", write: "写入", readwrite: "读写" },
    all: "所有键",
    below: (key: string) => ` ${key} 下的所有键`,
    beginning: (key: string) => `前缀 ${key}`,
    key: (key: string) => `键 ${key}`,
    range: (key: string, end: string) => `范围 [${key}, ${end})`,
    from: (key: string) => `从 ${key} 开始的所有键`,
    join: (may: string, place: string) => `${may}${place}`,
  },
});

const nameMax = 300;

/** Returns a description such as "Read: prefix /app/". */
export function permissionText({ access, reach, key, end }: Permission): string {
  const { may, all, below, beginning, key: single, range, from, join } = text();
  const name = key.name.slice(0, nameMax);
  const place =
    reach === "all"
      ? all
      : reach === "key"
        ? single(name)
        : reach === "below"
          ? (key.name.endsWith("/") ? below : beginning)(name)
          : end.id === "\0"
            ? from(name)
            : range(name, end.name.slice(0, nameMax));
  return join(may[access], place);
}

// Formats permissions for display.
import type { Permission } from "../../../shared/rbac.ts";
import { texts } from "../../lib/language.ts";

const text = texts({
  en: {
    may: { read: "Read", write: "Write", readwrite: "Read/write" },
    all: "all keys",
    prefix: (key: string) => `prefix ${key}`,
    key: (key: string) => `key ${key}`,
    range: (key: string, end: string) => `range [${key}, ${end})`,
    from: (key: string) => `all keys from ${key}`,
    join: (may: string, path: string) => `${may}: ${path}`,
  },
  zh: {
    may: { read: "读取", write: "写入", readwrite: "读写" },
    all: "所有键",
    prefix: (key: string) => `前缀 ${key}`,
    key: (key: string) => `键 ${key}`,
    range: (key: string, end: string) => `范围 [${key}, ${end})`,
    from: (key: string) => `从 ${key} 开始的所有键`,
    join: (may: string, path: string) => `${may}：${path}`,
  },
});

const maxName = 300;

/** Returns a description such as "Read: prefix /app/". */
export function permissionText({ access, scope, key, end }: Permission): string {
  const { may, all, prefix, key: single, range, from, join } = text();
  const name = key.name.slice(0, maxName);
  const path =
    scope === "all"
      ? all
      : scope === "key"
        ? single(name)
        : scope === "prefix"
          ? prefix(name)
          : end.id === "\0"
            ? from(name)
            : range(name, end.name.slice(0, maxName));
  return join(may[access], path);
}

// The local API of `quorate run`. See DESIGN.md.
export type { LockHolder } from "./held-locks.ts";
export { type ListenAddress, LocalApi } from "./local-api.ts";
export { SettingsFeed } from "./settings-feed.ts";

// Parses --auth-token: `simple`, an empty string, or `jwt,sign-method=RS512,pub-key=FILE,priv-key=FILE,ttl=10m`.
import { type JwtSignMethod, jwtSignMethods } from "../../services/auth/jwt-sign-methods.ts";
import type { TokenSettings } from "../../services/auth/token-settings.ts";
import { parseDurationMs } from "./flag-value.ts";
import type { Problem } from "./setting.ts";
import { type SettingsTable, typedAs } from "./settings-table.ts";

const jwtTtlMsDefault = 5 * 60 * 1000;
const jwtOptions = ["sign-method", "pub-key", "priv-key", "ttl"];

export function resolveAuthToken(table: SettingsTable, problems: Problem[]): TokenSettings {
  const text = table.string("auth-token");
  const label = table.setting("auth-token")?.label ?? "--auth-token";
  const fail = (found: string, expected: string): void => {
    const example = "jwt,sign-method=RS256,pub-key=jwt.pub,priv-key=jwt.key";
    problems.push({ label, found, expected, type: typedAs(label, example) });
  };
  const [kind, ...parts] = text.split(",");
  if (text === "") return { kind: "none" };
  if (kind === "simple") return { kind: "simple" };
  if (kind !== "jwt") {
    fail(`"${text}"`, "simple, jwt followed by its options, or an empty string");
    return { kind: "none" };
  }
  const options = new Map(parts.map((part) => [part.replace(/=.*/s, ""), part.replace(/^[^=]*=?/, "")]));
  for (const name of options.keys()) {
    if (!jwtOptions.includes(name)) fail(`unknown option "${name}"`, `one of ${jwtOptions.join(", ")}`);
  }
  const signMethod = jwtSignMethods.find((method) => method === options.get("sign-method"));
  if (signMethod === undefined) {
    fail(`sign-method "${options.get("sign-method") ?? ""}"`, `one of ${jwtSignMethods.join(", ")}`);
  }
  const ttlMs = options.has("ttl") ? parseDurationMs(options.get("ttl") ?? "") : jwtTtlMsDefault;
  if (ttlMs === undefined || ttlMs <= 0) fail(`ttl "${options.get("ttl")}"`, "a positive duration such as 10m");
  const publicKeyFile = options.get("pub-key");
  const privateKeyFile = options.get("priv-key");
  if (publicKeyFile === undefined && privateKeyFile === undefined) fail("no key", "pub-key or priv-key, or both");
  const method: JwtSignMethod = signMethod ?? "RS256";
  return { kind: "jwt", signMethod: method, publicKeyFile, privateKeyFile, ttlMs: ttlMs ?? jwtTtlMsDefault };
}

// Decides what a flag means if a command line has it several times, for client commands and for a member. The default
// drops nothing: a list collects its values, and a flag that may name input is refused with two different ones.
import type { Flag } from "./flag.ts";
import { registryFlags } from "./sidecar-flags.ts";

type Repetition = "collect" | "last" | "refuse";

const names = (text: string): readonly string[] => text.trim().split(/\s+/);

/** etcdctl's global flags that take one string or integer. */
const etcdctlGlobals = names(`
  write-out user password auth-jwt-token cacert cert key discovery-srv discovery-srv-name max-request-bytes`);

/** The flags of etcdctl, etcdutl and etcd's proxies that take one string or integer there, so that the last one wins. */
const etcdFlagsByCommand: { readonly [command: string]: readonly string[] } = {
  get: names("consistency order sort-by limit rev min-create-rev max-create-rev min-mod-rev max-mod-rev"),
  put: ["lease"],
  watch: ["rev"],
  lock: ["ttl"],
  "member list": ["consistency"],
  "member add": ["peer-urls"],
  "member update": ["peer-urls"],
  "snapshot restore": names(`
    name data-dir wal-dir initial-cluster initial-cluster-token initial-advertise-peer-urls bump-revision
    initial-memory-map-size`),
  "make-mirror": names("prefix dest-prefix rev max-txn-ops dest-user dest-password dest-cacert dest-cert dest-key"),
  "endpoint hashkv": ["rev"],
  "check perf": ["load", "prefix"],
  "check datascale": ["load", "prefix"],
  hashkv: ["rev"],
  "user add": ["new-user-password"],
  "gateway start": names("listen-addr discovery-srv discovery-srv-name trusted-ca-file"),
  "grpc-proxy start": names(`
    listen-addr discovery-srv discovery-srv-name advertise-client-url namespace resolver-prefix resolver-ttl metrics-addr
    cacert cert key cert-file key-file trusted-ca-file client-crl-file self-signed-cert-validity data-dir tls-min-version
    tls-max-version max-concurrent-streams experimental-leasing-prefix`),
};

/** Most flags of a member are etcd's, of which the last one wins. These are Quorate's own that take text. */
const ownMemberFlag =
  /^(console-|registry-|backup-)|^(join|token|token-file|rejoin-file|initial-snapshot|kubernetes-statefulset|moved-members|pki-dir|shared-ca-dir|tls-san|advertise-host|client-cert-allowed-cn|audit-log|service-prefix)$/;

const isList = ({ type }: Flag): boolean => type === "list" || type === "urls";

/** A member declares these as text, because only its sidecar splits them. */
const sidecarLists = Object.values(registryFlags)
  .filter(isList)
  .map(({ name }) => `registry-${name}`);

/** @param command The command's words, such as `app apply`. */
export function repetitionInCommand(command: string, flag: Flag, isGlobal: boolean): Repetition {
  const isEtcds = isGlobal || flag.name === "write-out" ? etcdctlGlobals : etcdFlagsByCommand[command];
  if (isEtcds?.includes(flag.name)) return "last";
  if (isList(flag)) return "collect";
  // An integer may name a revision, a release or a message. A switch, a duration or a size names nothing.
  return flag.type === "string" || flag.type === "integer" ? "refuse" : "last";
}

export function repetitionInMember(flag: Flag): Repetition {
  // It is the only list that etcd does not replace.
  if (flag.name === "feature-gates") return "collect";
  if (!ownMemberFlag.test(flag.name)) return "last";
  if (isList(flag) || sidecarLists.includes(flag.name)) return "collect";
  return flag.type === "string" ? "refuse" : "last";
}

/** Whether `values` contradict each other, for a flag that takes one. */
export function areConflicting({ name }: Flag, values: readonly string[]): boolean {
  // Errors tell users to add `--namespace=""` or `--context=""` to a command line that may have the flag.
  const isRemoved = (name === "namespace" || name === "context") && values.at(-1) === "";
  return !isRemoved && new Set(values).size > 1;
}

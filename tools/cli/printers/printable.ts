// The results that commands print: etcd response messages, and values derived from them.

import type { LeasedInstance } from "../../../recipes/for-tools.ts";
import type { RpcMethod, wire } from "../../../sdk/for-recipes.ts";
import type { keyValueHashOf, statusOf } from "../../../server/backup/bbolt/hashes.ts";
import type { Explanation, Finding } from "../../diagnostics/index.ts";
import type { Callers } from "../service/callers.ts";
import type { ServiceSummary } from "../service/summary.ts";

/** A response that contains only a header. */
export interface Done {
  readonly header?: wire.ResponseHeader | undefined;
}

export interface EndpointStatus {
  readonly endpoint: string;
  readonly status: wire.StatusResponse;
}

export interface EndpointHash {
  readonly endpoint: string;
  readonly hash: wire.HashKVResponse;
}

export interface EndpointHealth {
  readonly endpoint: string;
  readonly isHealthy: boolean;
  readonly tookNanoseconds: number;
  readonly error: string;
}

/** A command result, tagged with its kind. */
export type Printable =
  | { readonly kind: "get"; readonly response: wire.RangeResponse; readonly isValueOnly: boolean }
  | { readonly kind: "put"; readonly response: wire.PutResponse }
  | { readonly kind: "del"; readonly response: wire.DeleteRangeResponse }
  | { readonly kind: "txn"; readonly response: wire.TxnResponse }
  | { readonly kind: "watch"; readonly response: wire.WatchResponse }
  | { readonly kind: "lease-grant"; readonly response: wire.LeaseGrantResponse }
  | { readonly kind: "lease-revoke"; readonly response: wire.LeaseRevokeResponse; readonly id: bigint }
  | { readonly kind: "lease-keep-alive"; readonly response: wire.LeaseKeepAliveResponse }
  | { readonly kind: "lease-time-to-live"; readonly response: wire.LeaseTimeToLiveResponse; readonly withKeys: boolean }
  | { readonly kind: "lease-list"; readonly response: wire.LeaseLeasesResponse }
  | { readonly kind: "member-list"; readonly response: wire.MemberListResponse }
  /** `text` is etcdctl's output in the simple format. */
  | { readonly kind: "member-add"; readonly response: wire.MemberAddResponse; readonly text: string }
  | { readonly kind: "member-change"; readonly response: wire.MemberListResponse; readonly text: string }
  | { readonly kind: "endpoint-status"; readonly list: readonly EndpointStatus[] }
  | { readonly kind: "endpoint-health"; readonly list: readonly EndpointHealth[] }
  | { readonly kind: "endpoint-hash"; readonly list: readonly EndpointHash[] }
  | { readonly kind: "downgrade"; readonly response: wire.DowngradeResponse; readonly text: string }
  | ({ readonly kind: "snapshot-status" } & ReturnType<typeof statusOf>)
  | ({ readonly kind: "file-hash" } & ReturnType<typeof keyValueHashOf>)
  | { readonly kind: "alarm"; readonly response: wire.AlarmResponse }
  | { readonly kind: "auth-status"; readonly response: wire.AuthStatusResponse }
  | { readonly kind: "user-get"; readonly response: wire.AuthUserGetResponse; readonly user: string }
  | { readonly kind: "user-list"; readonly response: wire.AuthUserListResponse }
  | { readonly kind: "role-get"; readonly response: wire.AuthRoleGetResponse; readonly role: string }
  | { readonly kind: "role-list"; readonly response: wire.AuthRoleListResponse }
  | { readonly kind: "service-list"; readonly services: readonly ServiceSummary[] }
  | {
      readonly kind: "service-show";
      readonly name: string;
      readonly instances: readonly LeasedInstance[];
      readonly callers: Callers | undefined;
    }
  | { readonly kind: "findings"; readonly findings: readonly Finding[] }
  | { readonly kind: "explanation"; readonly explanation: Explanation }
  | {
      readonly kind: "done";
      readonly response: Done;
      readonly text: string;
      readonly method: Pick<RpcMethod<never, Done>, "response">;
    };

export type PrintableKind = Printable["kind"];
export type PrintableOf<Kind extends PrintableKind> = Extract<Printable, { readonly kind: Kind }>;

/** The renderers of one output format, by kind. The format does not support kinds that are absent. */
export type Views = {
  readonly [Kind in PrintableKind]?: (answer: PrintableOf<Kind>, isHex: boolean) => string | Uint8Array;
};

// `-w json`: responses with the field names of etcd's Go structs. Zero values are omitted, as with `omitempty`.

import { type GoJson, goDuration, goJson } from "../../../lib/text/go-text.ts";
import { formatLeaseId, type wire, type wireKv } from "../../../sdk/for-recipes.ts";
import type { Done, Views } from "./printable.ts";

type Fields = { readonly [name: string]: GoJson | undefined };

const isEmpty = (value: GoJson | undefined): boolean =>
  value === undefined ||
  value === null ||
  value === false ||
  value === "" ||
  value === 0 ||
  value === 0n ||
  ((value instanceof Uint8Array || Array.isArray(value)) && value.length === 0);

/** Drops fields that are zero or empty. */
const compact = (fields: Fields): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([, value]) => !isEmpty(value)));

const header = (from: wire.ResponseHeader | undefined): Fields | undefined =>
  from === undefined
    ? undefined
    : compact({
        cluster_id: from.clusterId,
        member_id: from.memberId,
        revision: from.revision,
        raft_term: from.raftTerm,
      });

const withHeader = (response: Done, fields: Fields = {}): Fields =>
  compact({ header: header(response.header), ...fields });

const keyValue = (kv: wireKv.KeyValue): Fields =>
  compact({
    key: kv.key,
    create_revision: kv.createRevision,
    mod_revision: kv.modRevision,
    version: kv.version,
    value: kv.value,
    lease: kv.lease,
  });

const range = (response: wire.RangeResponse): Fields =>
  withHeader(response, { kvs: response.kvs.map(keyValue), more: response.more, count: response.count });

const put = (response: wire.PutResponse): Fields =>
  withHeader(response, { prev_kv: response.prevKv && keyValue(response.prevKv) });

const deleted = (response: wire.DeleteRangeResponse): Fields =>
  withHeader(response, { deleted: response.deleted, prev_kvs: response.prevKvs.map(keyValue) });

const txn = (response: wire.TxnResponse): Fields =>
  withHeader(response, {
    succeeded: response.succeeded,
    responses: response.responses.map((one) => ({ Response: oneOfTxn(one) })),
  });

function oneOfTxn({ response }: wire.ResponseOp): GoJson {
  switch (response?.$case) {
    case "responseRange":
      return { response_range: range(response.value) };
    case "responsePut":
      return { response_put: put(response.value) };
    case "responseDeleteRange":
      return { response_delete_range: deleted(response.value) };
    case "responseTxn":
      return { response_txn: txn(response.value) };
    case undefined:
      return null;
  }
}

const event = ({ type, kv, prevKv }: wireKv.Event): Fields =>
  compact({ type, kv: kv && keyValue(kv), prev_kv: prevKv && keyValue(prevKv) });

const watch = (response: wire.WatchResponse): Fields => ({
  Header: header(response.header),
  Events: response.events.length === 0 ? null : response.events.map(event),
  CompactRevision: response.compactRevision,
  Canceled: response.canceled,
  Created: response.created,
});

const member = ({ ID, name, peerURLs, clientURLs, isLearner }: wire.Member): Fields =>
  compact({ ID, name, peerURLs, clientURLs, isLearner });

const hexId = (id: bigint): string => id.toString(16);

/** With --hex, IDs are strings. The spelling `clientURLS` matches etcdctl, and scripts depend on it. */
const membersInHex = (response: wire.MemberListResponse): Fields => ({
  header: compact({
    cluster_id: hexId(response.header?.clusterId ?? 0n),
    member_id: hexId(response.header?.memberId ?? 0n),
    raft_term: response.header?.raftTerm,
  }),
  members: response.members.map(({ ID, name, peerURLs, clientURLs, isLearner }) =>
    compact({ ID: hexId(ID), name, peerURLs, clientURLS: clientURLs, isLearner }),
  ),
});

const members = (response: { header: wire.ResponseHeader | undefined; members: readonly wire.Member[] }): Fields =>
  withHeader(response, { members: response.members.map(member) });

const status = (response: wire.StatusResponse): Fields =>
  withHeader(response, {
    version: response.version,
    dbSize: response.dbSize,
    leader: response.leader,
    raftIndex: response.raftIndex,
    raftTerm: response.raftTerm,
    raftAppliedIndex: response.raftAppliedIndex,
    errors: response.errors,
    dbSizeInUse: response.dbSizeInUse,
    isLearner: response.isLearner,
  });

const alarms = (response: wire.AlarmResponse): Fields =>
  withHeader(response, { alarms: response.alarms.map(({ memberID, alarm }) => compact({ memberID, alarm })) });

const line = (value: GoJson): string => `${goJson(value)}\n`;

export const jsonViews: Views = {
  get: ({ response }) => line(range(response)),
  put: ({ response }) => line(put(response)),
  del: ({ response }) => line(deleted(response)),
  txn: ({ response }) => line(txn(response)),
  watch: ({ response }) => line(watch(response)),
  "lease-grant": ({ response }) =>
    line({ ...header(response.header), ID: response.ID, TTL: response.TTL, Error: response.error }),
  "lease-revoke": ({ response }) => line(withHeader(response)),
  "lease-keep-alive": ({ response }) => line({ ...header(response.header), ID: response.ID, TTL: response.TTL }),
  "lease-time-to-live": ({ response }) =>
    line({
      ...header(response.header),
      id: response.ID,
      ttl: response.TTL,
      "granted-ttl": response.grantedTTL,
      keys: response.keys.length === 0 ? null : response.keys,
    }),
  "lease-list": ({ response }) =>
    line({ ...header(response.header), leases: response.leases.map(({ ID }) => ({ id: ID })) }),
  "member-list": ({ response }, isHex) => line(isHex ? membersInHex(response) : members(response)),
  "member-add": ({ response }) =>
    line(
      withHeader(response, {
        member: response.member === undefined ? undefined : member(response.member),
        members: response.members.map(member),
      }),
    ),
  "member-change": ({ response }) => line(members(response)),
  "endpoint-status": ({ list }) =>
    line(list.map((entry) => ({ Endpoint: entry.endpoint, Status: status(entry.status) }))),
  "endpoint-health": ({ list }) =>
    line(
      list.map(({ endpoint, isHealthy, tookNanoseconds, error }) => ({
        endpoint,
        health: isHealthy,
        took: goDuration(tookNanoseconds),
        ...(error === "" ? {} : { error }),
      })),
    ),
  "endpoint-hash": ({ list }) =>
    line(
      list.map(({ endpoint, hash }) => ({
        Endpoint: endpoint,
        HashKV: withHeader(hash, { hash: hash.hash, compact_revision: hash.compactRevision }),
      })),
    ),
  "snapshot-status": ({ hash, revision, keyCount, sizeBytes, version }) =>
    line({ hash, revision, totalKey: keyCount, totalSize: sizeBytes, version }),
  "file-hash": ({ hash, revision, compactRevision }) => line({ hash, hashRevision: revision, compactRevision }),
  alarm: ({ response }) => line(alarms(response)),
  downgrade: ({ response }) => line(withHeader(response, { version: response.version })),
  "auth-status": ({ response }) =>
    line(withHeader(response, { enabled: response.enabled, authRevision: response.authRevision })),
  "user-get": ({ response }) => line(withHeader(response, { roles: response.roles })),
  "user-list": ({ response }) => line(withHeader(response, { users: response.users })),
  "role-get": ({ response }) =>
    line(
      withHeader(response, {
        perm: response.perm.map(({ permType, key, rangeEnd }) => compact({ permType, key, range_end: rangeEnd })),
      }),
    ),
  "role-list": ({ response }) => line(withHeader(response, { roles: response.roles })),
  "service-list": ({ services }) => line(services.map((service) => ({ ...service }))),
  "service-show": ({ name, instances, callers }) =>
    line({
      name,
      callers: callers && { known: callers.known.map((caller) => ({ ...caller })), unseen: callers.unseen },
      instances: instances.map((instance) => ({
        key: instance.key,
        id: instance.id,
        instanceId: instance.registrationId,
        address: instance.address,
        zone: instance.zone,
        weight: instance.weight,
        kind: instance.kind,
        state: instance.state,
        reason: instance.reason,
        isCheckerMissing: instance.isCheckerMissing,
        annotations: instance.annotations,
        revision: instance.revision,
        checks: instance.checks.map((check) => ({ ...check })),
        metadata: instance.metadata as GoJson | undefined,
        since: instance.registeredAt?.toISOString(),
        lease: instance.leaseId === 0n ? undefined : formatLeaseId(instance.leaseId),
        expiresInSeconds: instance.remainingMs === undefined ? undefined : instance.remainingMs / 1000,
        ttlSeconds: instance.ttlMs === undefined ? undefined : instance.ttlMs / 1000,
      })),
    }),
  findings: ({ findings }) => `${JSON.stringify(findings)}\n`,
  explanation: ({ explanation }) => `${JSON.stringify(explanation)}\n`,
  done: ({ response }) => line(withHeader(response)),
};

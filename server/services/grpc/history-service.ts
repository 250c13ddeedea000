// The History service: revision metadata, and the revision that was current at a time.

import { ServerError, Status } from "nice-grpc-common";
import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { clampToSafeInteger } from "../../../lib/bytes/wire-reader.ts";
import {
  type AttributeRequest,
  HistoryDefinition,
  type RevisionMetadata,
  RevisionMetadata_Cause,
} from "../../../proto/gen/quoratepb/history.ts";
import { textOfName } from "../../core/state/auth/user-role-codec.ts";
import type { MvccStore } from "../../core/state/mvcc/mvcc-store.ts";
import type { RevisionCause } from "../../core/state/mvcc/revision-block.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { RequestError } from "./checks.ts";
import type { ServiceOptions } from "./service-options.ts";

/** Each change may decode one block of the revision log, and the request runs without yielding. */
const maxChanges = 100;

const causes: { readonly [C in RevisionCause]: RevisionMetadata_Cause } = {
  request: RevisionMetadata_Cause.REQUEST,
  "lease-expired": RevisionMetadata_Cause.LEASE_EXPIRED,
  "lease-revoked": RevisionMetadata_Cause.LEASE_REVOKED,
};

const path = (method: string): string => `/${HistoryDefinition.fullName}/${method}`;

export function createHistoryService(options: ServiceOptions): BoundService {
  const { replica, header, interceptor } = options;
  const { mvcc, revisionLog } = replica.machine;
  return bindService(HistoryDefinition, {
    revisionAt: interceptor.unary(path("RevisionAt"), async ({ timeMs }) => {
      await replica.readBarrier();
      return { header: header.fields(), revision: BigInt(revisionLog.revisionAt(clampToSafeInteger(timeMs))) };
    }),
    attribute: interceptor.unary(
      path("Attribute"),
      async ({ changes }: AttributeRequest, _context, caller) => {
        await replica.readBarrier();
        const revisions = new Map<bigint, RevisionMetadata>();
        for (const change of changes) {
          const [key, revision] = [byteStringFrom(change.key), clampToSafeInteger(change.revision)];
          caller.check({ kind: "watch", range: { kind: "key", key }, wantsPrevious: false });
          // Without this check, any readable key would reveal who wrote every revision.
          const metadata = isChangedAt(mvcc, key, revision) ? revisionLog.get(revision) : undefined;
          if (metadata === undefined) continue;
          revisions.set(change.revision, {
            revision: change.revision,
            timeMs: BigInt(metadata.timeMs),
            user: textOfName(metadata.user),
            address: metadata.address,
            cause: causes[metadata.cause],
          });
        }
        return { header: header.fields(), revisions: [...revisions.values()] };
      },
      ({ changes }) => {
        if (changes.length > maxChanges)
          throw new ServerError(Status.INVALID_ARGUMENT, `quorate: too many changes; the limit is ${maxChanges}`);
        if (changes.some(({ key }) => key.length === 0)) throw new RequestError("empty-key");
      },
    ),
  });
}

/** Whether a put or delete of `key` at `revision` can still be read. A delete needs the revision before it. */
function isChangedAt(mvcc: MvccStore, key: ByteString, revision: number): boolean {
  if (revision < Math.max(1, mvcc.compactRevision) || revision > mvcc.currentRevision) return false;
  const version = mvcc.versionAt(key, revision);
  if (version !== undefined) return version.modRevision === revision;
  return revision > mvcc.compactRevision && mvcc.versionAt(key, revision - 1) !== undefined;
}

// The Membership service: reads and sets the configured size of the cluster.

import { MembershipDefinition } from "../../../proto/gen/quoratepb/membership.ts";
import { configuredSize, sizeSetting } from "../../core/replica/membership/records.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { expectResult } from "./kv-service.ts";
import type { ServiceOptions } from "./service-options.ts";

export function createMembershipService({ replica, header, interceptor }: ServiceOptions): BoundService {
  const { settings, members } = replica.machine;
  return bindService(MembershipDefinition, {
    resize: interceptor.unary(`/${MembershipDefinition.fullName}/Resize`, async ({ size }, _context, caller) => {
      if (size === 0) {
        await replica.readBarrier();
        caller.check("root");
      } else {
        const command = { kind: "setting", name: sizeSetting, value: String(size) } as const;
        expectResult((await replica.proposeInternal(command, caller.principal)).result, "setting");
      }
      const voters = members.list().filter(({ isLearner }) => !isLearner).length;
      return { header: header.fields(0), size: configuredSize(settings) ?? 0, voters };
    }),
  });
}

// The Membership service: reads and sets the configured size of the cluster.

import { MembershipDefinition } from "../../../proto/gen/quoratepb/membership.ts";
import { configuredSize, sizeSetting } from "../../replica/membership/records.ts";
import type { ServiceImplementation } from "../../transport/grpc/grpc-method.ts";
import type { ClusterServiceOptions } from "./cluster-service.ts";
import { expectResult } from "./kv-service.ts";

export function createMembershipService({
  replica,
  header,
  interceptor,
}: Pick<ClusterServiceOptions, "replica" | "header" | "interceptor">): ServiceImplementation<
  typeof MembershipDefinition
> {
  const { settings, members } = replica.machine;
  return {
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
  };
}

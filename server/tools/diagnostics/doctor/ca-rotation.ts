// Reports an unfinished replacement of the CAs, and the members and clients that still depend on the old ones.
import { type Finding, finding } from "../finding.ts";
import { distinctClients } from "./certificates.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

/** What a member must do next, by the number of steps that it has completed. */
const nextSteps = ["trust", "sign", "finish", "restart"] as const;

export function checkCaRotation({ report }: CheckContext): readonly Finding[] {
  const members = report.members.flatMap((member) => {
    const rotation = member.metrics?.caRotation;
    return rotation === undefined ? [] : [{ name: nameOf(member), ...rotation }];
  });
  const rotating = members.filter(({ step }) => step !== "none");
  // A member outside the rotation has either not begun it or completed it.
  const progressOf = ({ step, ca }: (typeof members)[number]): number => {
    if (step !== "none") return (nextSteps as readonly string[]).indexOf(step) + 1;
    return rotating.length === 0 || rotating.some((other) => other.ca === ca) ? nextSteps.length : 0;
  };
  const progress = members.map(progressOf);
  const least = Math.min(...progress);
  const findings: Finding[] = [];
  const step = nextSteps[least];
  if (step !== undefined) {
    const behind = members.filter((member) => progressOf(member) === least).map(({ name }) => name);
    const values = { members: behind.join(", "), step };
    findings.push(finding("warning", step === "restart" ? "rotation.restart" : "rotation.unfinished", values));
  }
  const clients = report.members.flatMap(({ metrics }) => metrics?.clientsOnOldCa ?? []);
  for (const { user, address, missing } of distinctClients(clients, (one) => `${one.user} ${one.missing}`)) {
    const before = missing === "trust" ? "sign" : "finish";
    const values = { client: address === "" ? JSON.stringify(user) : `${JSON.stringify(user)} (${address})` };
    if (missing === "reconnect") {
      findings.push(finding("warning", "rotation.reconnect", values));
    } else if (Math.max(...progress) > nextSteps.indexOf(before)) {
      // After the rotation, the file may just be abandoned.
      findings.push(finding(step === undefined ? "warning" : "problem", "rotation.lockedOut", values));
    } else {
      // A certificate from the new CA cannot be issued before the step `sign`.
      const isDue = missing === "trust" || least > nextSteps.indexOf("sign");
      findings.push(
        finding(isDue ? "warning" : "note", missing === "trust" ? "rotation.trust" : "rotation.certificate", values),
      );
    }
  }
  return findings;
}

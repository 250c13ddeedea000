// Reports an unfinished replacement of the CAs, and the members and clients that still depend on the old ones.
import { type Finding, finding } from "../finding.ts";
import { distinctClients } from "./certificates.ts";
import { type CheckContext, nameOf } from "./check-context.ts";

/** What a member must do next, by the number of steps that it has completed. */
const nextSteps = ["trust", "sign", "finish", "restart"] as const;
/** The findings about a client, least urgent first. */
const urgency = ["rotation.certificate", "rotation.reconnect", "rotation.trust", "rotation.lockedOut"];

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
  const step = nextSteps[least];
  const clients = report.members.flatMap(({ metrics }) => metrics?.clientsOnOldCa ?? []);
  const all = distinctClients(clients, (one) => `${one.user} ${one.missing}`).map(({ user, address, missing }) => {
    const before = missing === "trust" ? "sign" : "finish";
    const values = { client: address === "" ? JSON.stringify(user) : `${JSON.stringify(user)} (${address})` };
    if (missing === "reconnect") return finding("warning", "rotation.reconnect", values);
    // After the rotation, the file may just be abandoned.
    if (Math.max(...progress) > nextSteps.indexOf(before))
      return finding(step === undefined ? "warning" : "problem", "rotation.lockedOut", values);
    if (missing === "trust") return finding("warning", "rotation.trust", values);
    // A certificate from the new CA cannot be issued before the step `sign`.
    return finding(least > nextSteps.indexOf("sign") ? "warning" : "note", "rotation.certificate", values);
  });
  // A client may have several files, and the members may see different ones. The most urgent finding stands for all.
  all.sort((a, b) => urgency.indexOf(a.code) - urgency.indexOf(b.code));
  const dependents = [...new Map(all.map((one) => [one.values["client"], one])).values()];
  if (step === undefined) return dependents;
  const behind = members.filter((member) => progressOf(member) === least).map(({ name }) => name);
  const values = { members: behind.join(", "), step };
  if (step === "restart") return [finding("warning", "rotation.restart", values), ...dependents];
  const wouldLockOut = step !== "trust" && dependents.some(({ level }) => level !== "note");
  return [finding("warning", wouldLockOut ? "rotation.clientsFirst" : "rotation.unfinished", values), ...dependents];
}

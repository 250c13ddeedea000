// Starts a member for an h2spec run, with or without TLS.
import { startMember } from "../support/member.ts";
import { type H2specReport, runH2spec } from "./run-h2spec.ts";

/** Any endpoint works, because each reads the whole request before responding. */
export const checkedPath = "/health";

export async function checkMember(program: string, isTls: boolean): Promise<H2specReport> {
  await using member = await startMember(isTls ? { clientScheme: "https", args: ["--auto-tls"] } : {});
  return await runH2spec(program, Number(new URL(member.endpoint).port), isTls, checkedPath);
}

// The calls that list a Quorate cluster's join tokens and client certificates. Both require the root role.
import { CertificatesDefinition } from "../../proto/gen/quoratepb/certificate.ts";
import { JoinTokensDefinition } from "../../proto/gen/quoratepb/token.ts";
import { method } from "../../sdk/call/methods.ts";

export const tokenList = method(JoinTokensDefinition, JoinTokensDefinition.methods.tokenList, "read");
export const certificateList = method(CertificatesDefinition, CertificatesDefinition.methods.certificateList, "read");

export { decodePem, type PemKind } from "../../sdk/internal/pem.ts";
export { decodeExactly, decodeFile, decodeLossily } from "../../sdk/internal/text.ts";
export {
  describeStrayLineEnd,
  parseDurationMs,
  parseSizeBytes,
  splitList,
  variableText,
} from "../../sdk/internal/value-syntax.ts";

export { decodePem, type PemKind } from "../../sdk/internal/pem.ts";
export { decodeFile } from "../../sdk/internal/text.ts";
export { describeStrayLineEnd, parseDurationMs, parseSizeBytes, splitList } from "../../sdk/internal/value-syntax.ts";

// The SDK's own `createDeferred` hides an unhandled rejection. In the server, that is a bug and must be reported.
export { type Deferred, raceAbort, withResolvers as createDeferred } from "../../sdk/internal/abort.ts";

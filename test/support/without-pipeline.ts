// Preloaded by `npm test -- --unary`. Every call of the SDK in a test process gets its own stream.
import { Pipeline } from "../../sdk/connection/pipeline.ts";

Pipeline.prototype.unary = (request, sendUnary) => sendUnary(request);

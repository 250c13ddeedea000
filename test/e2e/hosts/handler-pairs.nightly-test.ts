// The generated signal handlers that handlers.nightly-test.ts leaves out.
import { compareHandlers } from "./handlers.ts";

compareHandlers([1, 2, 3, 4, 5, 6]);

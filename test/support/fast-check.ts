// fast-check with a fixed seed. By default it draws a new one for each property, so a commit could pass and then fail.
import * as fc from "fast-check";
import { searchSeed } from "./seed.ts";

fc.configureGlobal({ seed: searchSeed() });

export { fc };

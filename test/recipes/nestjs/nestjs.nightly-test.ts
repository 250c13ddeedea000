import { importDecorated } from "../../support/decorators.ts";

await importDecorated(new URL("decorated-cases.ts", import.meta.url));

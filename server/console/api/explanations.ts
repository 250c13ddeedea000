// API route that returns the output of `quorate explain`, including recent MVCC history.
import { z } from "zod";
import { explain, translate } from "../../diagnostics/index.ts";
import type { Route } from "../http/routes.ts";
import { validate } from "../http/validate.ts";
import type { Explanation } from "../shared/explanation.ts";

const paramsSchema = z.object({ kind: z.enum(["lock", "election", "queue", "service"]), name: z.string() });

export const explanationRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/explanations/:kind/:name{.+}",
    async read({ client, user, signal, language, params }): Promise<Explanation> {
      const { kind, name } = validate(paramsSchema, params);
      const { findings } = await explain(client, kind, name, { signal, user });
      return {
        findings: findings.map((finding) => {
          const { code, level, advice } = finding;
          return { code, level, text: translate(finding, language), ...(advice === undefined ? {} : { advice }) };
        }),
      };
    },
  },
];

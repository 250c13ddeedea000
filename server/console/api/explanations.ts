// API route that returns the output of `quorate explain`, including recent MVCC history.
import { explain, translate } from "../../diagnostics/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route } from "../http/routes.ts";
import type { ExplainedKind, ExplanationNews } from "../shared/explanation.ts";

const kinds: ReadonlySet<string> = new Set(["lock", "election", "queue", "service"] satisfies ExplainedKind[]);

export const explanationRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/explanations/:kind/*name",
    async answer({ client, user, signal, language, params }): Promise<ExplanationNews> {
      const kind = params["kind"]!;
      if (!kinds.has(kind)) throw new ApiError("INVALID", `nothing is known of the kind ${JSON.stringify(kind)}`);
      const { findings } = await explain(client, kind as ExplainedKind, params["name"]!, { signal, user });
      return {
        findings: findings.map((finding) => {
          const { code, level, advice } = finding;
          return { code, level, text: translate(finding, language), ...(advice === undefined ? {} : { advice }) };
        }),
      };
    },
  },
];

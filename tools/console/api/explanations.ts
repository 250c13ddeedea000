// API route that returns the output of `quorate explain`, including recent MVCC history.
import { z } from "zod";
import { explain, type Finding, type LanguageName, translate } from "../../diagnostics/index.ts";
import type { Route } from "../http/routes.ts";
import { validate } from "../http/validate.ts";
import type { Explanation, TranslatedFinding } from "../shared/explanation.ts";

const paramsSchema = z.object({ kind: z.enum(["lock", "election", "queue", "shards", "service"]), name: z.string() });

export const explanationRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/explanations/:kind/:name{.+}",
    async read({ client, user, signal, language, params }): Promise<Explanation> {
      const { kind, name } = validate(paramsSchema, params);
      const { findings } = await explain(client, kind, name, { signal, user });
      // A queue has no keys once its items are done, which is its normal state, so similar names would only distract.
      const empty = findings.find(({ code }) => code === "queue.none");
      return { findings: translateAll(empty === undefined ? findings : [{ ...empty, level: "good" }], language) };
    },
  },
];

export const translateAll = (findings: readonly Finding[], language: LanguageName): TranslatedFinding[] =>
  findings.map((one) => ({ code: one.code, level: one.level, text: translate(one, language), advice: one.advice }));

// A TypeDoc plugin that starts each `@throws {Class} text` with the class, which typedoc-plugin-markdown omits.
import { type Application, type Context, Converter } from "typedoc";

export function load(application: Application): void {
  application.converter.on(Converter.EVENT_RESOLVE_END, ({ project }: Context) => {
    for (const { comment } of Object.values(project.reflections)) {
      for (const { typeAnnotation, content } of comment?.getTags("@throws") ?? []) {
        if (typeAnnotation === undefined) continue;
        content.unshift({ kind: "code", text: `\`${typeAnnotation.slice(1, -1)}\`` }, { kind: "text", text: ": " });
      }
    }
  });
}

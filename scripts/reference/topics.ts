// A TypeDoc plugin that splits `quorate-client` into one page per topic. TypeDoc writes a page per module, so each
// export moves into a submodule, which its source file selects.
import {
  type Application,
  Comment,
  type Context,
  Converter,
  DeclarationReflection,
  type ProjectReflection,
  ReflectionKind,
} from "typedoc";

/** The sources of each page. The first match applies. */
const topics = {
  errors: /^(sdk|recipes)\/errors\.ts/,
  monitoring: /^(sdk|recipes)\/(diagnostics\.ts|telemetry\/)/,
  administration: /^sdk\/admin\//,
  "key-value": /^sdk\/keys\//,
  watches: /^sdk\/watch\//,
  "leases-and-sessions": /^(sdk\/lease|recipes\/session)\//,
  client: /^(sdk\/|lib\/|recipes\/options\.ts)/,
  "locks-and-elections": /^recipes\/(lock|election|ownership)\//,
  coordination: /^recipes\/(barrier|values)\//,
  jobs: /^recipes\/(jobs\/|inspect\/jobs\.ts|internal\/authorship\.ts)/,
  shards: /^recipes\/shards\//,
  "queues-and-topics": /^recipes\/(queue\/|topic\/|inspect\/queues\.ts)/,
  "connect-service": /^recipes\/service\//,
  "calling-services": /^recipes\/registry\/(calls|resolver|grpc-resolver)\//,
  services: /^recipes\/registry\//,
  "configuration-releases": /^recipes\/config\/releases\//,
  configuration: /^recipes\/config\//,
};

function topicOf(project: ProjectReflection, declaration: DeclarationReflection): string {
  const { packagePath } = project.getSymbolIdFromReflection(declaration)!;
  const topic = Object.entries(topics).find(([, sources]) => sources.test(packagePath))?.[0];
  if (topic === undefined) {
    throw new Error(`failed to document ${declaration.name}: no topic has ${packagePath}; add it to topics.ts`);
  }
  return topic;
}

function addPage(project: ProjectReflection, client: DeclarationReflection, topic: string): DeclarationReflection {
  const page = new DeclarationReflection(topic, ReflectionKind.Module, client);
  // The page's path looks like an entry point, but is none.
  page.comment = new Comment([{ kind: "text", text: "Import these names from `quorate-client`." }]);
  project.registerReflection(page, undefined, undefined);
  client.addChild(page);
  return page;
}

export function load(application: Application): void {
  application.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }: Context) => {
    // A `{@link}` to a name that its file does not import resolves only while all exports share one module.
    for (const reflection of Object.values(project.reflections)) application.converter.resolveLinks(reflection);

    const client = project.getChildByName(["quorate-client"]) as DeclarationReflection;
    const declarations = [...client.children!];
    const pages = new Map(Object.keys(topics).map((topic) => [topic, addPage(project, client, topic)]));
    for (const declaration of declarations) {
      const page = pages.get(topicOf(project, declaration))!;
      client.removeChild(declaration);
      declaration.parent = page;
      page.addChild(declaration);
    }
  });
}

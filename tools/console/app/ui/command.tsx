import type { JSX } from "preact";
import { shellQuote } from "../../../../lib/text/shell-quote.ts";
import { session } from "../lib/api.ts";
import { texts } from "../lib/language.ts";
import { CopyButton } from "./copy-button.tsx";

const text = texts({ en: { copy: "Copy" }, zh: { copy: "复制" } });

/** A shell command with a copy button. */
export function Command({ children }: { readonly children: string }): JSX.Element {
  const { namespace, servicePrefix } = session.value ?? {};
  // The names in these commands are relative to the console's namespace and service prefix.
  const flags = [
    ...(namespace === undefined ? [] : [`--namespace=${shellQuote(namespace)}`]),
    ...(servicePrefix === undefined ? [] : [`--service-prefix=${shellQuote(servicePrefix)}`]),
  ];
  const command = children.replace(/^quorate(?= (config|service|lock|explain|get|lease revoke) )/, (program) =>
    [program, ...flags].join(" "),
  );
  return (
    <span class="command">
      <code>{command}</code>
      <CopyButton text={command} class="plain">
        {text().copy}
      </CopyButton>
    </span>
  );
}

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { session } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { refreshCount, usePolled } from "../../lib/load.ts";
import { Link, navigate, query } from "../../lib/router.tsx";
import { ErrorNotice } from "../../ui/notice.tsx";
import { Page } from "../../ui/page.tsx";
import { KeyBrowser } from "./key-browser.tsx";
import { KeyTree } from "./key-tree.ts";
import { KeyView } from "./key-view.tsx";
import { NewKeyDialog } from "./new-key-dialog.tsx";
import { PrefixView } from "./prefix-view.tsx";
import { prefixOf, toKey } from "./urls.ts";

const text = texts({
  en: { title: "Keys", create: "New key", refresh: "Refresh", back: "All keys" },
  zh: { title: "键", create: "新建键", refresh: "刷新", back: "所有键" },
});

export function KeysPage(): JSX.Element {
  const [tree] = useState(() => new KeyTree());
  const { error, loadedAtMs } = usePolled("tree", (request) => tree.refresh(request));
  const [isCreating, setCreating] = useState(false);
  const key = query.value.get("key") ?? undefined;
  const prefix = query.value.get("prefix") ?? "";
  const selected = key === undefined ? { id: prefix, isPrefix: true } : { id: key, isPrefix: false };
  const refresh = (): void => {
    refreshCount.value += 1;
  };
  return (
    <Page
      title={text().title}
      actions={
        <>
          <button type="button" onClick={refresh}>
            {text().refresh}
          </button>
          {session.value?.canWrite && (
            <button type="button" class="primary" onClick={() => setCreating(true)}>
              {text().create}
            </button>
          )}
        </>
      }
    >
      <ErrorNotice error={error} loadedAtMs={loadedAtMs} />
      <div class={key === undefined ? "keys" : "keys has-key"}>
        <KeyBrowser tree={tree} selected={selected} />
        <div class="keys-detail stack">
          {key !== undefined && (
            <p class="keys-back">
              <Link to="/keys">{`‹ ${text().back}`}</Link>
            </p>
          )}
          {key === undefined ? (
            <PrefixView key={prefix} id={prefix} onTreeChanged={refresh} />
          ) : (
            <KeyView key={key} id={key} onTreeChanged={refresh} />
          )}
        </div>
      </div>
      {isCreating && (
        <NewKeyDialog
          prefix={key === undefined ? prefix : prefixOf(key)}
          onClose={() => setCreating(false)}
          onCreated={(id) => {
            setCreating(false);
            refresh();
            navigate(toKey(id));
          }}
        />
      )}
    </Page>
  );
}

import type { JSX, TargetedSubmitEvent } from "preact";
import type { KeyId, PutRequest, PutResponse } from "../../../shared/keys.ts";
import { post } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { Notice } from "../../ui/notice.tsx";

const text = texts({
  en: {
    title: "New key",
    name: "Key",
    nameHint: "Use slashes to group keys in the tree.",
    value: "Value",
    create: "Create",
    exists: "The key already exists. Open it to edit its value.",
  },
  zh: {
    title: "新建键",
    name: "键名",
    nameHint: "使用斜杠可在树中对键分组。",
    value: "值",
    create: "创建",
    exists: "已存在同名的键。请打开它进行修改。",
  },
});

export interface NewKeyDialogProps {
  readonly prefix: KeyId;
  onClose(): void;
  onCreated(id: KeyId): void;
}

export function NewKeyDialog({ prefix, onClose, onCreated }: NewKeyDialogProps): JSX.Element {
  const { error, run } = useMutation();
  const submit = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget);
    const value = String(fields.get("value")).replace(/\r\n/g, "\n");
    const request: PutRequest = {
      name: String(fields.get("name")),
      value: { text: value, encoding: "utf-8" },
      revision: 0,
    };
    await run(async (signal) => onCreated((await post<PutResponse>("/keys/put", request, { signal })).id));
  };
  return (
    <Dialog title={text().title} onClose={onClose} isWide>
      <form class="stack" onSubmit={(event) => void submit(event)}>
        <Field label={text().name} hint={text().nameHint}>
          <input name="name" required defaultValue={prefix} autocomplete="off" spellcheck={false} />
        </Field>
        <Field label={text().value}>
          <textarea name="value" class="value-field" spellcheck={false} />
        </Field>
        {error !== undefined && error.code !== "LOGIN_REQUIRED" && (
          <Notice level="problem">{error.code === "CONFLICT" ? text().exists : error.message}</Notice>
        )}
        <div class="actions">
          <button type="submit" class="primary">
            {text().create}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

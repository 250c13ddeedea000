// Publishes a release in two steps: edit the values, then review the changes and choose who receives them.
import type { JSX, TargetedSubmitEvent } from "preact";
import { useState } from "preact/hooks";
import type {
  CanaryRequest,
  ConfigDetail,
  Preview,
  PreviewRequest,
  PublishRequest,
  SharedPrefix,
} from "../../../shared/configs.ts";
import { get, postQuery } from "../../lib/api.ts";
import { texts } from "../../lib/language.ts";
import { useMutation } from "../../lib/use-mutation.ts";
import { Choice } from "../../ui/choice.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { Field } from "../../ui/field.tsx";
import { ErrorNotice, Notice, Progress } from "../../ui/notice.tsx";
import { toast } from "../../ui/toasts.tsx";
import { configApi, Differences, Issues, useValues } from "./parts.tsx";

const text = texts({
  en: {
    title: "Publish a release",
    name: "Name",
    values: "Values",
    valuesHint: "JSON or YAML. *** keeps a stored secret. To add or change a secret, run quorate config publish.",
    plainText: "Paths that are not secret",
    plainTextHint:
      "Optional, separated by commas. They are stored in plain text, even if they are or look like secrets.",
    review: "Review changes",
    message: "Message",
    audience: "Release to",
    audiences: { all: "All instances", percent: "Canary by percentage", instances: "By instance", labels: "By label" },
    selectors: {
      percent: "Percentage of instances",
      instances: "Instance IDs, separated by commas",
      labels: "Labels as name=value, separated by commas",
    },
    rebased: (version: number) => `The stable version is ${version} now. These changes replace its values.`,
    shared: (prefix: string, key: string) => `${prefix} holds plain keys, such as ${key}.`,
    unchecked: (prefix: string) => `${prefix} may hold plain keys: the console could not check all of it.`,
    sharedEffect:
      "An application that reads this prefix would also receive the internal records of the releases. " +
      "To avoid that, go back and choose a name under another prefix.",
    sharedAccept: (prefix: string) => `Store the internal records under ${prefix} anyway`,
    publish: "Publish",
    back: "Back",
    done: "Published",
  },
  zh: {
    title: "发布新版本",
    name: "名称",
    values: "值",
    valuesHint: "JSON 或 YAML。*** 表示保留已存储的机密。如需新增或修改机密，请运行 quorate config publish。",
    plainText: "非机密路径",
    plainTextHint: "可选，以逗号分隔。即使这些路径是机密或看起来像机密，也会以明文存储。",
    review: "查看变更",
    message: "说明",
    audience: "发布范围",
    audiences: { all: "所有实例", percent: "按比例灰度", instances: "按实例", labels: "按标签" },
    selectors: { percent: "实例百分比", instances: "实例 ID，以逗号分隔", labels: "标签（name=value），以逗号分隔" },
    rebased: (version) => `当前的稳定版本是 ${version}。以下变更将替换它的值。`,
    shared: (prefix, key) => `${prefix} 下存在普通键，例如 ${key}。`,
    unchecked: (prefix) => `${prefix} 下可能存在普通键：控制台未能检查全部内容。`,
    sharedEffect: "读取此前缀的应用也会收到各版本的内部记录。如需避免，请返回并选择其他前缀下的名称。",
    sharedAccept: (prefix) => `仍将内部记录存储在 ${prefix} 下`,
    publish: "发布",
    back: "返回",
    done: "已发布",
  },
});

type Audience = "all" | "percent" | "instances" | "labels";

/** What the user enters in the second step. It outlasts that step, so that going back cannot widen the audience. */
interface Delivery {
  readonly message: string;
  readonly audience: Audience;
  readonly selectors: { readonly [Canary in Exclude<Audience, "all">]: string };
}

const toAll: Delivery = { message: "", audience: "all", selectors: { percent: "10", instances: "", labels: "" } };

const selectorPatterns = {
  percent: "\\d+(\\.\\d+)?",
  instances: ".*[^,\\s].*",
  labels: "[^=,]+=[^,]*(,[^=,]+=[^,]*)*",
};

/** A comma within double quotes, as in a path, separates nothing. */
const splitList = (list: string): string[] =>
  (list.match(/(?:"(?:[^"\\]|\\.)*"|[^,])+/g) ?? []).flatMap((part) => part.trim() || []);

function toCanary({ audience, selectors }: Delivery): CanaryRequest | undefined {
  if (audience === "all") return undefined;
  const selector = selectors[audience];
  if (audience === "percent") return { percent: Number(selector) };
  const parts = splitList(selector);
  if (audience === "instances") return { instances: parts };
  return { labels: Object.fromEntries(parts.map((part) => part.split(/\s*=\s*(.*)/, 2))) };
}

export interface PublishDialogProps {
  /** If omitted, the user enters the name of a new configuration. */
  readonly name?: string;
  /** The stable version to edit; 0 if there is none. */
  readonly baseVersion: number;
  onClose(): void;
  onPublished(name: string): void;
}

export function PublishDialog({ name: fixedName, baseVersion, onClose, onPublished }: PublishDialogProps): JSX.Element {
  const [name, setName] = useState(fixedName ?? "");
  const base = useValues(name, baseVersion);
  const [edited, setEdited] = useState<string>();
  const [plainText, setPlainText] = useState("");
  const [reviewed, setReviewed] = useState<Pick<ReviewProps, "request" | "diff" | "latestVersion">>();
  const [delivery, setDelivery] = useState(toAll);
  const { error, run } = useMutation();
  const values = edited ?? (baseVersion === 0 ? "" : base.value?.text);
  const t = text();
  const review = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    await run(async (signal) => {
      // The rollback of a rejected attempt is a new stable version, and so is the release of a colleague.
      const { stable, history } = await get<ConfigDetail>(configApi("detail", { name }), { signal });
      const request: PreviewRequest = {
        name,
        text: values ?? "",
        create: fixedName === undefined,
        baseVersion: fixedName === undefined ? 0 : (stable?.version ?? 0),
        plainText: splitList(plainText),
      };
      const diff = await postQuery<Preview>("/configs/preview", request, { signal });
      setReviewed({ request, diff, latestVersion: history[0]?.version ?? 0 });
    });
  };
  return (
    <Dialog title={t.title} onClose={onClose} isWide>
      {values === undefined ? (
        <Progress error={base.error} loadedAtMs={0} />
      ) : reviewed !== undefined ? (
        <Review
          {...reviewed}
          isRebased={reviewed.request.baseVersion !== baseVersion}
          delivery={delivery}
          onDelivery={setDelivery}
          onBack={() => setReviewed(undefined)}
          onPublished={onPublished}
        />
      ) : (
        <form class="stack" onSubmit={(event) => void review(event)}>
          {fixedName === undefined && (
            <Field label={t.name}>
              <input
                required
                placeholder="releases/shop"
                spellcheck={false}
                value={name}
                onInput={({ currentTarget }) => setName(currentTarget.value)}
              />
            </Field>
          )}
          <Field label={t.values} hint={t.valuesHint}>
            <textarea
              required
              class="value-field"
              spellcheck={false}
              value={values}
              onInput={({ currentTarget }) => setEdited(currentTarget.value)}
            />
          </Field>
          {fixedName !== undefined && (
            <Field label={t.plainText} hint={t.plainTextHint}>
              <input
                spellcheck={false}
                value={plainText}
                onInput={({ currentTarget }) => setPlainText(currentTarget.value)}
              />
            </Field>
          )}
          <ErrorNotice error={error} loadedAtMs={0} />
          <div class="actions">
            <button type="submit" class="primary">
              {t.review}
            </button>
          </div>
        </form>
      )}
    </Dialog>
  );
}

function SharedPrefixWarning({ shared: { prefix, key } }: { readonly shared: SharedPrefix }): JSX.Element {
  const t = text();
  return (
    <>
      <Notice level="warning">
        {key === undefined ? t.unchecked(prefix) : t.shared(prefix, key)} {t.sharedEffect}
      </Notice>
      <label class="check">
        <input type="checkbox" required />
        {t.sharedAccept(prefix)}
      </label>
    </>
  );
}

interface ReviewProps {
  readonly request: PreviewRequest;
  readonly diff: Preview;
  readonly latestVersion: number;
  /** Whether the stable version has changed since the dialog opened. */
  readonly isRebased: boolean;
  readonly delivery: Delivery;
  onDelivery(delivery: Delivery): void;
  onBack(): void;
  onPublished(name: string): void;
}

function Review(props: ReviewProps): JSX.Element {
  const { request, diff, latestVersion, isRebased, delivery, onDelivery, onBack, onPublished } = props;
  const { message, audience, selectors } = delivery;
  const { isBusy, error, send } = useMutation();
  const canPublish = diff.issues.length === 0 && diff.differences.length > 0;
  const t = text();
  const publish = async (event: TargetedSubmitEvent<HTMLFormElement>): Promise<void> => {
    event.preventDefault();
    // The form cannot be submitted without the confirmation.
    const mayShareWithPlainKeys = diff.sharedPrefix !== undefined;
    const body: PublishRequest = {
      ...request,
      latestVersion,
      mayShareWithPlainKeys,
      message,
      canary: toCanary(delivery),
    };
    if (!(await send("/configs/publish", body))) return;
    toast(t.done);
    onPublished(request.name);
  };
  const change = (changes: Partial<Delivery>): void => onDelivery({ ...delivery, ...changes });
  return (
    <form class="stack" onSubmit={(event) => void publish(event)}>
      {request.create && <p class="key-in-full">{request.name}</p>}
      {isRebased && <Notice level="warning">{t.rebased(request.baseVersion)}</Notice>}
      {diff.sharedPrefix !== undefined && <SharedPrefixWarning shared={diff.sharedPrefix} />}
      <Issues diff={diff} />
      <Differences diff={diff} />
      {canPublish && (
        <>
          <Field label={t.message}>
            <input value={message} onInput={({ currentTarget }) => change({ message: currentTarget.value })} />
          </Field>
          <Choice
            label={t.audience}
            options={t.audiences}
            value={audience}
            onChange={(next) => change({ audience: next })}
          />
          {audience !== "all" && (
            <Field label={t.selectors[audience]}>
              <input
                required
                pattern={selectorPatterns[audience]}
                spellcheck={false}
                value={selectors[audience]}
                onInput={({ currentTarget }) =>
                  change({ selectors: { ...selectors, [audience]: currentTarget.value } })
                }
              />
            </Field>
          )}
        </>
      )}
      <ErrorNotice error={error} loadedAtMs={0} />
      <div class="actions">
        <button type="submit" class="primary" disabled={isBusy || !canPublish}>
          {t.publish}
        </button>
        <button type="button" onClick={onBack}>
          {t.back}
        </button>
      </div>
    </form>
  );
}

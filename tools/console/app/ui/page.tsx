// Layout components shared by all pages.
import type { ComponentChildren, JSX } from "preact";
import { useId } from "preact/hooks";
import { Link } from "../lib/router.tsx";
import type { Level } from "./notice.tsx";
import { TruncatedText } from "./truncated-text.tsx";

export interface PageProps {
  readonly title: ComponentChildren;
  /** Page-level buttons and fields, shown next to the title. */
  readonly actions?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Page({ title, actions, children }: PageProps): JSX.Element {
  return (
    <>
      <div class="page-head">
        <h1>{title}</h1>
        {actions !== undefined && <div class="actions">{actions}</div>}
      </div>
      {children}
    </>
  );
}

/** The title of a detail page: a link to its list, then the name. */
export function Breadcrumb({ to, list, name }: { to: string; list: string; name: string }): JSX.Element {
  return (
    <>
      <span class="trail">
        <Link to={to}>{list}</Link> /{" "}
      </span>
      <TruncatedText>{name}</TruncatedText>
    </>
  );
}

export interface SectionProps {
  readonly title: string;
  readonly actions?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Section({ title, actions, children }: SectionProps): JSX.Element {
  const id = useId();
  return (
    <section class="card" aria-labelledby={id}>
      <div class="section-head">
        <h2 id={id}>{title}</h2>
        {actions}
      </div>
      {children}
    </section>
  );
}

export function Badge({
  level,
  children,
}: {
  readonly level?: Level;
  readonly children: ComponentChildren;
}): JSX.Element {
  return <span class={`badge ${level ?? ""}`}>{children}</span>;
}

export interface StatProps {
  readonly label: string;
  readonly value: ComponentChildren;
  readonly hint?: ComponentChildren;
}

/** A single key figure. Must be a child of `<Stats>`. */
export function Stat({ label, value, hint }: StatProps): JSX.Element {
  return (
    <div class="stat">
      <dt>{label}</dt>
      <dd>
        <strong>{value}</strong>
        {hint !== undefined && <small>{hint}</small>}
      </dd>
    </div>
  );
}

export function Stats({ children }: { readonly children: ComponentChildren }): JSX.Element {
  return <dl class="stats">{children}</dl>;
}

/** A named value in a `<dl class="facts">`. */
export function Fact({ label, value, ...rest }: Omit<StatProps, "hint"> & { readonly class?: string }): JSX.Element {
  return (
    <div>
      <dt>{label}</dt>
      <dd {...rest}>{value}</dd>
    </div>
  );
}

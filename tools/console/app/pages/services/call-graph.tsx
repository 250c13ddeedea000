// Draws which services call which, and says what it cannot see.
import type { JSX } from "preact";
import { useId } from "preact/hooks";
import type { CallGraphResponse } from "../../../shared/services.ts";
import { layOut, type Place } from "../../lib/graph-layout.ts";
import { texts } from "../../lib/language.ts";
import { useLoaded } from "../../lib/load.ts";
import { Link, pathTo } from "../../lib/router.tsx";
import { ErrorNotice, Notice, PartialNotice } from "../../ui/notice.tsx";
import { Section } from "../../ui/page.tsx";

const text = texts({
  en: {
    title: "Calls",
    calls: (caller: string, callees: string) => `${caller} calls ${callees}`,
    broken: (callers: string, callee: string) => `${callee} has no healthy instance, but is called by ${callers}.`,
    unseen:
      "Callers are not shown if they are not registered; use an older SDK, DNS, xDS or the Consul API; or have not resolved the service yet.",
    truncatedCallers: (names: string) => `These services have more calls than they report: ${names}.`,
    truncated: "There are more calls than are shown. Open a service to see its own.",
    partial: "Calls are shown only for the callers that you may read.",
  },
  zh: {
    title: "调用关系",
    calls: (caller, callees) => `${caller} 调用 ${callees}`,
    broken: (callers, callee) => `${callee} 没有健康的实例，但被 ${callers} 调用。`,
    unseen: "以下调用方不会显示：未注册的；使用旧版 SDK、DNS、xDS 或 Consul API 的；尚未解析该服务的。",
    truncatedCallers: (names) => `这些服务的调用多于其上报的数量：${names}。`,
    truncated: "还有更多调用未显示。打开某个服务可查看它的调用。",
    partial: "仅显示您有权读取的调用方。",
  },
});

/** In pixels. */
const node = { width: 170, height: 30, columnStep: 250, rowStep: 46, margin: 18, maxNameLength: 20 };
const maxListedProblems = 5;

/** Without a `service`, shows all calls. */
export function CallGraph({ service }: { readonly service?: string }): JSX.Element | null {
  const path = service === undefined ? "/calls" : `/calls?${new URLSearchParams({ service })}`;
  const { value, error, loadedAtMs } = useLoaded<CallGraphResponse>(path);
  // The page reports an outage.
  if (value === undefined) return null;
  const { calls, unavailable, truncatedCallers, isTruncated, isPartial } = value;
  const callersOf = (name: string): string =>
    calls.flatMap(({ caller, callee }) => (callee === name ? [caller] : [])).join(", ");
  const t = text();
  return (
    <Section title={t.title}>
      {calls.length > 0 && <ErrorNotice error={error} loadedAtMs={loadedAtMs} />}
      {unavailable.slice(0, maxListedProblems).map((name) => (
        <Notice key={name} level="problem">
          {t.broken(callersOf(name), name)}
        </Notice>
      ))}
      {calls.length > 0 && <Drawing {...value} />}
      <small class="sub">
        {t.unseen} {truncatedCallers.length > 0 && t.truncatedCallers(truncatedCallers.join(", "))}{" "}
        {isPartial && t.partial}
      </small>
      {isTruncated && <PartialNotice>{t.truncated}</PartialNotice>}
    </Section>
  );
}

const cornerOf = ({ column, row }: Place) => ({
  x: node.margin + column * node.columnStep,
  y: node.margin + row * node.rowStep,
});

/** An edge that passes other columns runs above its row instead of behind the nodes, and one that leads back runs below it. */
function curveOf(from: Place, to: Place): string {
  const [a, b] = [cornerOf(from), cornerOf(to)];
  const [x0, y0, x1, y1] = [a.x + node.width, a.y + node.height / 2, b.x, b.y + node.height / 2];
  const gap = node.columnStep - node.width;
  if (to.column === from.column + 1) return `M${x0} ${y0}C${x0 + gap / 2} ${y0} ${x1 - gap / 2} ${y1} ${x1} ${y1}`;
  const lane = y0 + (to.column > from.column ? -1 : 1) * (node.rowStep / 2 - 3);
  const turn = node.margin - 4;
  return `M${x0} ${y0}C${x0 + turn} ${y0} ${x0 + turn} ${lane} ${x0 + turn} ${lane}H${x1 - turn}V${y1}H${x1}`;
}

function Drawing({ calls, unavailable }: CallGraphResponse): JSX.Element {
  const arrow = useId();
  const places = layOut(calls.map(({ caller, callee }) => [caller, callee]));
  const corners = [...places.values()].map(cornerOf);
  const width = Math.max(...corners.map(({ x }) => x)) + node.width + node.margin;
  const height = Math.max(...corners.map(({ y }) => y)) + node.height + node.margin;
  const t = text();
  return (
    <div class="call-graph">
      <svg width={width} height={height} aria-label={t.title}>
        <marker id={arrow} viewBox="0 0 8 8" refX="8" refY="4" markerWidth="6" markerHeight="6" orient="auto">
          <path d="M0 0L8 4L0 8z" />
        </marker>
        {calls.map(({ caller, callee }) => (
          <path
            key={JSON.stringify([caller, callee])}
            class={unavailable.includes(callee) ? "edge problem" : "edge"}
            d={curveOf(places.get(caller)!, places.get(callee)!)}
            marker-end={`url(#${arrow})`}
          />
        ))}
        {[...places].map(([name, place]) => {
          const { x, y } = cornerOf(place);
          const callees = calls.flatMap(({ caller, callee }) => (caller === name ? [callee] : []));
          const level = unavailable.includes(name)
            ? "problem"
            : callees.some((callee) => unavailable.includes(callee))
              ? "warning"
              : "";
          const label = name.length > node.maxNameLength ? `${name.slice(0, node.maxNameLength - 1)}…` : name;
          return (
            <Link key={name} to={pathTo("services", name)} class={level}>
              <title>{callees.length > 0 ? t.calls(name, callees.join(", ")) : name}</title>
              <rect x={x} y={y} width={node.width} height={node.height} rx="6" />
              <text x={x + node.width / 2} y={y + node.height / 2}>
                {level === "warning" ? `⚠ ${label}` : label}
              </text>
            </Link>
          );
        })}
      </svg>
    </div>
  );
}

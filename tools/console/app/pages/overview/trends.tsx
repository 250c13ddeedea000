// Charts of the last few minutes. Members without metrics are named, so that missing data is not mistaken for an idle
// cluster.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { OverviewMember, Timeline } from "../../../shared/overview.ts";
import { texts } from "../../lib/language.ts";
import { count } from "../../lib/number.ts";
import { shortTime } from "../../lib/time.ts";
import { Chart } from "../../ui/chart.tsx";
import { nameOf } from "./members.tsx";

const text = texts({
  en: {
    requests: "Request rate",
    requestsHint: "per second, all members",
    latency: "Request latency (p99)",
    latencyHint: "slowest member",
    response: "Response time",
    responseTimeHint: "Status RPC, slowest member",
    disk: "WAL fsync latency (p99)",
    diskHint: "slowest member",
    noMetrics: (names: string) =>
      `No metrics from ${names}: /metrics is not available on the client URL. Members started with --listen-client-http-urls or --listen-metrics-urls may serve it on another address.`,
  },
  zh: {
    requests: "请求速率",
    requestsHint: "每秒，所有成员合计",
    latency: "请求延迟（p99）",
    latencyHint: "最慢的成员",
    response: "响应时间",
    responseTimeHint: "Status RPC，最慢的成员",
    disk: "WAL fsync 延迟（p99）",
    diskHint: "最慢的成员",
    noMetrics: (names) =>
      `未获得 ${names} 的指标：客户端 URL 上的 /metrics 端点不可用。以 --listen-client-http-urls 或 --listen-metrics-urls 启动的成员可能在其他地址提供该端点。`,
  },
});

export interface TrendsProps {
  readonly timeline: Timeline;
  readonly members: readonly OverviewMember[];
}

export function Trends({ timeline, members }: TrendsProps): JSX.Element {
  const [hovered, setHovered] = useState<number>();
  const { agesMs, requestsPerSecond, latencyMs, walFsyncMs, responseTimeMs } = timeline;
  const shared = { agesMs, hovered, onHover: setHovered };
  const noMetrics = members.filter(({ outage, hasMetrics }) => outage === undefined && !hasMetrics);
  const isKnown = (values: readonly (number | null)[]): boolean => values.some((value) => value !== null);
  const showsMetrics = members.some(({ hasMetrics }) => hasMetrics) || isKnown(requestsPerSecond);
  // Some etcd configurations export no request latency histogram. Fall back to the response time that the console
  // measures.
  const hasLatency = isKnown(latencyMs);
  return (
    <>
      <div class="charts">
        {showsMetrics && (
          <Chart
            {...shared}
            title={text().requests}
            hint={text().requestsHint}
            values={requestsPerSecond}
            format={(value) => count(value < 10 ? Math.round(value * 10) / 10 : Math.round(value))}
          />
        )}
        <Chart
          {...shared}
          title={hasLatency ? text().latency : text().response}
          hint={hasLatency ? text().latencyHint : text().responseTimeHint}
          values={hasLatency ? latencyMs : responseTimeMs}
          format={shortTime}
        />
        {showsMetrics && (
          <Chart {...shared} title={text().disk} hint={text().diskHint} values={walFsyncMs} format={shortTime} />
        )}
      </div>
      {noMetrics.length > 0 && <p class="quiet">{text().noMetrics(noMetrics.map(nameOf).join(", "))}</p>}
    </>
  );
}

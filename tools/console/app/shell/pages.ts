// The page table. To add a page, create its directory in pages/ and add an entry here.
import type { ComponentType } from "preact";
import { texts } from "../lib/language.ts";
import { ConfigsPage } from "../pages/configs/configs-page.tsx";
import { CoordinationPage } from "../pages/coordination/coordination-page.tsx";
import { JobsPage } from "../pages/jobs/jobs-page.tsx";
import { KeysPage } from "../pages/keys/keys-page.tsx";
import { LeasesPage } from "../pages/leases/leases-page.tsx";
import { OverviewPage } from "../pages/overview/overview-page.tsx";
import { RbacPage } from "../pages/rbac/rbac-page.tsx";
import { SecurityPage } from "../pages/security/security-page.tsx";
import { ServicesPage } from "../pages/services/services-page.tsx";

export interface PageProps {
  /** Decoded path segments after the page's own, such as a service name. Empty for the page's root. */
  readonly rest: readonly string[];
}

interface PageEntry {
  readonly path: string;
  readonly title: () => string;
  readonly page: ComponentType<PageProps>;
}

const text = texts({
  en: {
    overview: "Overview",
    services: "Services",
    configs: "Configuration",
    coordination: "Coordination",
    jobs: "Jobs",
    leases: "Leases",
    keys: "Keys",
    rbac: "Access control",
    security: "Backups and credentials",
  },
  zh: {
    overview: "概览",
    services: "服务",
    configs: "配置",
    coordination: "协调",
    jobs: "任务",
    leases: "租约",
    keys: "键",
    rbac: "访问控制",
    security: "备份与凭据",
  },
});

export const pages: readonly PageEntry[] = [
  { path: "overview", title: () => text().overview, page: OverviewPage },
  { path: "services", title: () => text().services, page: ServicesPage },
  { path: "configs", title: () => text().configs, page: ConfigsPage },
  { path: "coordination", title: () => text().coordination, page: CoordinationPage },
  { path: "jobs", title: () => text().jobs, page: JobsPage },
  { path: "leases", title: () => text().leases, page: LeasesPage },
  { path: "keys", title: () => text().keys, page: KeysPage },
  { path: "rbac", title: () => text().rbac, page: RbacPage },
  { path: "security", title: () => text().security, page: SecurityPage },
];

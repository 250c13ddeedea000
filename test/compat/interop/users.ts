// The third-party etcd clients and applications under test, and how to build and run each.
import { join } from "node:path";
import { canRunPostgres, findPostgres } from "../../support/postgres.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { prepareConsul } from "./consul.ts";
import { tryConsulGo, trySpringConsul } from "./consul-clients.ts";
import { tryCoreDns } from "./coredns.ts";
import { prepareReaders } from "./discovery.ts";
import { prepareGoResolver } from "./go-resolver.ts";
import { tryGoZero } from "./go-zero.ts";
import { tryHaproxy } from "./haproxy.ts";
import { tryKratos } from "./kratos.ts";
import { tryMicronaut } from "./micronaut.ts";
import { tryOutage } from "./outage.ts";
import { type Outcome, runCases } from "./outcomes.ts";
import { tryGoPairs, tryJetcdPairs } from "./pairs.ts";
import { tryPatroni } from "./patroni.ts";
import { buildGo, cacheFolder, firstMissing, pythonWith, run, sources } from "./prepare.ts";
import { tryResolvers } from "./resolvers.ts";
import { prepareXdsEnvoy, prepareXdsGo, prepareXdsJava, prepareXdsNode, prepareXdsPython } from "./xds/suites.ts";

export interface User {
  /** Also the name of its subdirectory. */
  readonly name: string;
  /** A description of the software under test. */
  readonly implementation: string;
  /** Returns the missing prerequisite, if any. */
  missing(): string | undefined;
  /** Downloads and builds the software, and returns a function that tests it against a cluster. Throws on failure. */
  prepare(): Trial;
}

export type Trial = (members: readonly ServerUnderTest[]) => Promise<readonly Outcome[]>;

const hostsOf = (members: readonly ServerUnderTest[]): string =>
  members.map(({ endpoint }) => new URL(endpoint).host).join(",");

const go: User = {
  name: "go",
  implementation: "etcd's client/v3 and its packages",
  missing: () => firstMissing("go"),
  prepare() {
    const program = buildGo("go");
    return (members) => runCases({ program, args: [] }, [hostsOf(members)]);
  },
};

const goResolver: User = {
  name: "go-resolver",
  implementation: "etcd's gRPC resolver and endpoint manager for Go",
  missing: () => firstMissing("go"),
  prepare: prepareGoResolver,
};

/** Quorate's recipes contending with Go's. */
const recipes: User = {
  name: "recipes",
  implementation: "Go's concurrency and experimental recipes, each waiting behind ours and before it",
  missing: () => firstMissing("go"),
  prepare() {
    const program = buildGo("recipes");
    return (members) => tryGoPairs({ program, args: [] }, members);
  },
};

const jetcd: User = {
  name: "jetcd",
  implementation: "Java's jetcd, also beside our recipes",
  missing: () => firstMissing("java", "mvn"),
  prepare() {
    const folder = cacheFolder("jetcd");
    run("mvn", ["--quiet", "--batch-mode", `-Dbuild.folder=${folder}`, "package"], join(sources, "jetcd"));
    const launch = (main: string) => ({
      program: "java",
      args: ["-cp", `${join(folder, "interop.jar")}:${join(folder, "lib")}/*`, main],
    });
    return async (members) => [
      ...(await runCases(launch("Jetcd"), [hostsOf(members)])),
      ...(await tryJetcdPairs(launch("Neighbour"), members)),
    ];
  },
};

/** A Python library, with its program `main.py`. */
const pythonLibrary = (name: string, implementation: string): User => ({
  name,
  implementation,
  missing: () => firstMissing("python3"),
  prepare() {
    const launch = { program: pythonWith(name), args: [join(sources, name, "main.py")], env: { PYTHONPATH: sources } };
    return (members) => runCases(launch, [hostsOf(members)]);
  },
});

const rust: User = {
  name: "rust",
  implementation: "Rust's etcd-client",
  missing: () => firstMissing("cargo", "protoc"),
  prepare() {
    const folder = cacheFolder("rust");
    run("cargo", ["build", "--quiet", "--locked", "--target-dir", folder], join(sources, "rust"));
    const launch = { program: join(folder, "debug", "interop"), args: [] };
    return (members) => runCases(launch, [hostsOf(members)]);
  },
};

const coreDns: User = {
  name: "coredns",
  implementation: "CoreDNS, with its etcd plugin",
  missing: () => firstMissing("go"),
  prepare() {
    const program = buildGo("coredns");
    return (members) => tryCoreDns(program, members);
  },
};

const patroni: User = {
  name: "patroni",
  implementation: "Patroni with PostgreSQL, over the JSON gateway",
  missing() {
    if (findPostgres() === undefined) return "PostgreSQL's server";
    return canRunPostgres() ? firstMissing("python3") : "a user that is not root";
  },
  prepare() {
    const python = pythonWith("patroni");
    return (members) => tryPatroni(python, findPostgres()!, members);
  },
};

/** DNS clients resolving registered services. */
const resolvers: User = {
  name: "resolvers",
  implementation: "dig, Unbound, and the resolvers of glibc, musl and Node, on `quorate registry serve`",
  missing() {
    const missing = firstMissing("dig", "gcc", "musl-gcc", "unshare", "unbound");
    return missing ?? (process.getuid?.() === 0 ? undefined : "root, to put a file in the place of /etc/resolv.conf");
  },
  prepare() {
    const folder = cacheFolder("resolvers");
    const build = (compiler: string): string => {
      const program = join(folder, compiler);
      run(compiler, ["-o", program, "lookup.c"], join(sources, "resolvers"));
      return program;
    };
    const programs = { glibc: build("gcc"), musl: build("musl-gcc") };
    return (members) => tryResolvers(programs, members);
  },
};

const discovery: User = {
  name: "discovery",
  implementation: "Prometheus, Traefik and consul-template, over HTTP",
  missing: () => firstMissing("go"),
  prepare: prepareReaders,
};

const springConsul: User = {
  name: "spring-consul",
  implementation: "Spring Cloud Consul, on `quorate registry serve`",
  missing: () => firstMissing("java", "mvn"),
  prepare() {
    const directory = cacheFolder("spring-consul");
    run("mvn", ["--quiet", "--batch-mode", `-Dbuild.folder=${directory}`, "package"], join(sources, "spring-consul"));
    return (members) => trySpringConsul(join(directory, "application.jar"), members);
  },
};

const micronaut: User = {
  name: "micronaut",
  implementation: "Micronaut's Consul client, on `quorate registry serve`",
  missing: () => firstMissing("java", "mvn"),
  prepare() {
    const directory = cacheFolder("micronaut");
    run("mvn", ["--quiet", "--batch-mode", `-Dbuild.folder=${directory}`, "package"], join(sources, "micronaut"));
    return (members) => tryMicronaut(join(directory, "application.jar"), members);
  },
};

const consul: User = {
  name: "consul",
  implementation: "Consul, as the reference for the responses of `quorate registry serve`",
  missing: () => firstMissing("micromamba"),
  prepare: prepareConsul,
};

const consulGo: User = {
  name: "consul-go",
  implementation: "Go's Consul client, on `quorate registry serve`",
  missing: () => firstMissing("go"),
  prepare() {
    const program = buildGo("consul-go");
    return (members) => tryConsulGo(program, members);
  },
};

const kratos: User = {
  name: "kratos",
  implementation: "Kratos and the SDK, calling each other through the Consul API",
  missing: () => firstMissing("go"),
  prepare() {
    const program = buildGo("go-frameworks");
    return (members) => tryKratos(program, members);
  },
};

const haproxy: User = {
  name: "haproxy",
  implementation: "HAProxy, with SRV records over UDP",
  missing: () => firstMissing("haproxy"),
  prepare: () => tryHaproxy,
};

const goZero: User = {
  name: "go-zero",
  implementation: "go-zero's registrations, in the catalog and in DNS",
  missing: () => firstMissing("go"),
  prepare() {
    const program = buildGo("go-zero");
    return (members) => tryGoZero(program, members);
  },
};

const outage: User = {
  name: "outage",
  implementation: "Node's resolver, npm's consul and Prometheus' list, while instances and the store die",
  missing: () => undefined,
  prepare: () => tryOutage,
};

const xdsClient = (name: string, client: string, programs: readonly string[], prepare: () => Trial): User => ({
  name,
  implementation: `${client}, over xDS`,
  missing: () => firstMissing(...programs),
  prepare,
});

export const users: readonly User[] = [
  go,
  goResolver,
  recipes,
  jetcd,
  pythonLibrary("etcd3gw", "Python's etcd3gw, over the JSON gateway"),
  pythonLibrary("etcd3", "Python's etcd3"),
  rust,
  coreDns,
  resolvers,
  discovery,
  consul,
  springConsul,
  micronaut,
  consulGo,
  kratos,
  haproxy,
  goZero,
  xdsClient("xds-go", "grpc-go", ["go"], prepareXdsGo),
  xdsClient("xds-python", "grpcio", ["python3"], prepareXdsPython),
  xdsClient("xds-java", "grpc-java", ["java", "mvn"], prepareXdsJava),
  xdsClient("xds-node", "@grpc/grpc-js-xds", [], prepareXdsNode),
  xdsClient("xds-envoy", "Envoy", ["python3", "curl", "npm"], prepareXdsEnvoy),
  outage,
  patroni,
];

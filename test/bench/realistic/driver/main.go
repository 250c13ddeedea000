// The client side of `npm run bench -- realistic`. It runs steps against any etcd-compatible endpoint through etcd's Go
// client, checks every response, and prints one line of JSON per step. A wrong response ends it with status 1.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

var (
	endpoints  = flag.String("endpoints", "127.0.0.1:2379", "comma-separated client URLs")
	pids       = flag.String("pids", "", "comma-separated server processes whose CPU time and memory are reported")
	caFile     = flag.String("cacert", "", "CA bundle for TLS")
	hasAuth    = flag.Bool("auth", false, "log in as the users that the step enable-auth creates")
	keyCount   = flag.Int("keys", 200_000, "keys in the data set, a multiple of 200")
	valueBytes = flag.Int("value-bytes", 1024, "size of a value, a multiple of 8")
	window     = flag.Duration("window", 1500*time.Millisecond, "measured time of the steps that repeat a small request")
	warmUp     = flag.Duration("warm-up", 2*time.Second, "time before the window; 0 also skips the warm-up of lists")
	hasProbe   = flag.Bool("probe", false, "report the latency of another client, which slows the step itself")
	peerURLs   = flag.String("peer-urls", "", "for the step join: the peer URLs of the existing and of the new member")
)

// A result holds the figures of one step.
type result map[string]float64

var steps = map[string]func() result{
	"load":           load,
	"load-batched":   loadBatched,
	"overwrite":      overwrite,
	"put":            func() result { return putNewKeys(200) },
	"put-lone":       func() result { return putNewKeys(1) },
	"get":            get,
	"cas":            compareAndPut,
	"list-prefix":    listPrefixes,
	"list-cached":    listCached,
	"list-all":       func() result { return listAll(false) },
	"list-keys":      func() result { return listAll(true) },
	"list-paged":     listPaged,
	"snapshot":       saveSnapshot,
	"hash":           hashKV,
	"delete-prefix":  deletePrefixes,
	"delete-wide":    deleteWide,
	"keep-alive":     keepAlive,
	"watch-fan-out":  func() result { return watchPuts(1000, 1, 100) },
	"watch-events":   func() result { return watchPuts(10, 1000, 10) },
	"revoke":         revokeLease,
	"compact":        compactDeleted,
	"enable-auth":    enableAuth,
	"status":         status,
	"first-response": firstResponse,
	"join":           join,
	"write-steadily": writeSteadily,
	"probe":          probe,
	"slow-link":      slowLink,

	"fleet-register":   fleetRegister,
	"fleet-keep-alive": fleetKeepAlive,
	"fleet-update":     fleetUpdate,
	"fleet-deploy":     fleetDeploy,
	"fleet-failover":   fleetFailover,
}

// ctx bounds the whole process, so that a server that stops responding fails the benchmark.
var ctx context.Context

func main() {
	flag.Usage = func() {
		fmt.Fprintf(os.Stderr, "Usage: driver [flags] STEP...\nSteps: %s\n", strings.Join(slices.Sorted(maps.Keys(steps)), " "))
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() == 0 || slices.ContainsFunc(flag.Args(), func(name string) bool { return steps[name] == nil }) {
		flag.Usage()
		os.Exit(2)
	}
	// The client shares its cores with the server. Collecting less often leaves more of them to either server.
	debug.SetGCPercent(400)
	var cancel context.CancelFunc
	ctx, cancel = context.WithTimeout(context.Background(), 30*time.Minute)
	defer cancel()
	for _, name := range flag.Args() {
		report(name, steps[name]())
	}
}

func report(name string, figures result) {
	fmt.Printf("%s\n", must(json.Marshal(map[string]any{"name": name, "figures": figures})))
}

func expect(condition bool, format string, args ...any) {
	if !condition {
		fmt.Fprintf(os.Stderr, "driver: "+format+"\n", args...)
		os.Exit(1)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		expect(false, "%v", err)
	}
	return value
}

const (
	// This user may access only rootPrefix, so that every request incurs a permission check.
	benchUser = "bench"
	rootUser  = "root"
	password  = "bench-password"
)

func endpointList() []string { return strings.Split(*endpoints, ",") }

func clientConfig() clientv3.Config {
	config := clientv3.Config{Endpoints: endpointList(), DialTimeout: 3 * time.Minute, Logger: zap.NewNop()}
	if *caFile != "" {
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*caFile)))
	}
	return config
}

// connect returns a client with default settings, which has one connection per endpoint.
func connect(user string) (*clientv3.Client, error) {
	config := clientConfig()
	if *hasAuth {
		config.Username, config.Password = user, password
	}
	return clientv3.New(config)
}

var clients = map[string]*clientv3.Client{}

// clientOf returns a connected client that is shared between steps, which saves a password check for each.
func clientOf(user string) *clientv3.Client {
	if clients[user] == nil {
		clients[user] = must(connect(user))
		must(clients[user].Get(ctx, rootPrefix))
	}
	return clients[user]
}

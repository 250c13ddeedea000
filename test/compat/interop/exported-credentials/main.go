// Uses etcd's client with the files of `quorate cert export`: registers, finds a service, takes a lock and follows a setting.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func openSession(ctx context.Context, client *clientv3.Client) (*concurrency.Session, error) {
	lease, err := client.Grant(ctx, 30)
	if err != nil {
		return nil, err
	}
	return concurrency.NewSession(client, concurrency.WithLease(lease.ID))
}

func exitOnLoss(session *concurrency.Session) (stop func() bool) {
	return context.AfterFunc(session.Ctx(), func() { log.Fatal("lost the lease") })
}

func withLock(ctx context.Context, client *clientv3.Client, name string, work func()) (err error) {
	// Callers that shared a session would hold the lock together.
	session, err := openSession(ctx, client)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, session.Close()) }()
	defer exitOnLoss(session)()
	if err = concurrency.NewMutex(session, name).Lock(ctx); err == nil {
		work()
	}
	return err
}

func main() {
	files := transport.TLSInfo{
		TrustedCAFile: os.Getenv("ETCDCTL_CACERT"),
		CertFile:      os.Getenv("ETCDCTL_CERT"),
		KeyFile:       os.Getenv("ETCDCTL_KEY"),
	}
	tls, err := files.ClientConfig()
	check(err)
	client, err := clientv3.New(clientv3.Config{
		Endpoints:         strings.Split(os.Getenv("ETCDCTL_ENDPOINTS"), ","),
		TLS:               tls,
		DialKeepAliveTime: 10 * time.Second,
	})
	check(err)
	prefix := os.Getenv("QUORATECTL_NAMESPACE")
	client.KV = namespace.NewKV(client.KV, prefix)
	client.Watcher = namespace.NewWatcher(client.Watcher, prefix)
	client.Lease = namespace.NewLease(client.Lease, prefix)

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	session, err := openSession(ctx, client)
	check(err)
	exitOnLoss(session)

	// Register.
	self := endpoints.Endpoint{Addr: "10.0.0.8:8080"}
	reports, err := endpoints.NewManager(client, "services/reports")
	check(err)
	check(reports.AddEndpoint(ctx, "services/reports/"+self.Addr, self, clientv3.WithLease(session.Lease())))

	// Find a service.
	billing, err := endpoints.NewManager(client, "services/billing")
	check(err)
	instances, err := billing.List(ctx)
	check(err)
	for _, instance := range instances {
		fmt.Println("billing is at", instance.Addr)
	}

	// Take a lock.
	check(withLock(ctx, client, "locks/report", func() { fmt.Println("holding the lock") }))

	// Follow a setting. A compaction ends the watch, so the loop reads the key again.
	const key = "config/reports/level"
	for {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		response, err := client.Get(ctx, key)
		check(err)
		cancel()
		for _, item := range response.Kvs {
			fmt.Println("level is", string(item.Value))
		}
		for changes := range client.Watch(context.Background(), key, clientv3.WithRev(response.Header.Revision+1)) {
			for _, event := range changes.Events {
				fmt.Println("level is", string(event.Kv.Value))
			}
		}
	}
}

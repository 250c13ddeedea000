#!/usr/bin/env bash
# etcd: Go's gRPC resolver stops updating permanently if it reconnects after a compaction, although it has missed no event.
#
# Package:   go.etcd.io/etcd/client/v3 3.7.5 (naming/resolver), github.com/go-kit/kit 0.13.0 (sd/etcdv3), etcd 3.7.5
# Behaviour: a service does not change while other keys are written and the history is compacted. The server restarts, and
#            the service gets a new address. The client resumes its watch after its last response, which is compacted, and
#            nothing lists the keys again. go-kit's instancer does the same, and logs nothing.
# Expected:  the resolver reports the new address, or an error to gRPC.
# Seen:      resolver=old resolver+progress=new go-kit=old
# Remedy:    call RequestProgress on a timer, with a context that has no gRPC metadata.
#
# Needs Go. Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat >main.go <<'GO'
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"sync/atomic"
	"time"

	"github.com/go-kit/kit/sd"
	"github.com/go-kit/kit/sd/etcdv3"
	"github.com/go-kit/log"
	clientv3 "go.etcd.io/etcd/client/v3"
	naming "go.etcd.io/etcd/client/v3/naming/resolver"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"google.golang.org/grpc/resolver"
)

func must[T any](value T, err error) T {
	if err != nil {
		fmt.Println(err)
		os.Exit(2)
	}
	return value
}

func start(address string) *embed.Etcd {
	config := embed.NewConfig()
	config.Dir, config.LogLevel = "data", "panic"
	config.ListenClientUrls = []url.URL{{Scheme: "http", Host: address}}
	config.ListenPeerUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	server := must(embed.StartEtcd(config))
	<-server.Server.ReadyNotify()
	return server
}

// channel records the address that a resolver last reported.
type channel struct {
	resolver.ClientConn
	address atomic.Value
}

func (c *channel) UpdateState(state resolver.State) error {
	c.address.Store(state.Endpoints[0].Addresses[0].Addr)
	return nil
}

func main() {
	ctx := context.Background()
	server := start("127.0.0.1:0")
	endpoints := []string{server.Clients[0].Addr().String()}
	connect := func() *clientv3.Client {
		return must(clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}))
	}
	resolve := func(client *clientv3.Client) *channel {
		c := &channel{}
		must(must(naming.NewBuilder(client)).Build(resolver.Target{URL: url.URL{Path: "/billing"}}, c, resolver.BuildOptions{}))
		return c
	}
	writer, asking := connect(), connect()
	must(writer.Put(ctx, "billing/a", `{"Addr":"old"}`))
	plain, withProgress, kit := resolve(connect()), resolve(asking), &channel{}
	events := make(chan sd.Event, 1)
	kitClient := must(etcdv3.NewClient(ctx, endpoints, etcdv3.ClientOptions{}))
	must(etcdv3.NewInstancer(kitClient, "billing/", log.NewNopLogger())).Register(events)
	go func() {
		for event := range events {
			var record struct{ Addr string }
			if len(event.Instances) == 1 && json.Unmarshal([]byte(event.Instances[0]), &record) == nil {
				kit.address.Store(record.Addr)
			}
		}
	}()
	time.Sleep(2 * time.Second)

	must(writer.Put(ctx, "other", "1"))
	revision := must(writer.Put(ctx, "other", "2")).Header.Revision
	must(0, asking.RequestProgress(ctx))
	time.Sleep(2 * time.Second)
	must(writer.Compact(ctx, revision))
	server.Close()
	start(endpoints[0])
	must(connect().Put(ctx, "billing/a", `{"Addr":"new"}`))
	time.Sleep(20 * time.Second)

	seen := fmt.Sprintf("resolver=%v resolver+progress=%v go-kit=%v", plain.address.Load(), withProgress.address.Load(), kit.address.Load())
	fmt.Println(seen)
	if seen != "resolver=old resolver+progress=new go-kit=old" {
		os.Exit(1)
	}
}
GO
go mod init finding >log 2>&1 || { cat log; exit 2; }
go get go.etcd.io/etcd/server/v3@v3.7.5 github.com/go-kit/kit@v0.13.0 >log 2>&1 || { cat log; exit 2; }
go mod tidy >log 2>&1 || { cat log; exit 2; }
go build -o finding .
./finding

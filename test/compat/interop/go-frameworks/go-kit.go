package main

import (
	"context"
	"fmt"
	"os"

	"github.com/go-kit/kit/sd"
	"github.com/go-kit/kit/sd/etcdv3"
	"github.com/go-kit/log"
)

// runGoKit registers ownKey, and prints the instances under watchedPrefix whenever they change.
func runGoKit(endpoint, ownKey, watchedPrefix string) {
	logger := log.NewLogfmtLogger(os.Stderr)
	// A client has one watcher, which a registration replaces.
	connect := func() etcdv3.Client {
		return must(etcdv3.NewClient(context.Background(), []string{endpoint}, etcdv3.ClientOptions{}))
	}
	etcdv3.NewRegistrar(connect(), etcdv3.Service{Key: ownKey, Value: "10.0.0.7:80"}, logger).Register()
	events := make(chan sd.Event, 1)
	must(etcdv3.NewInstancer(connect(), watchedPrefix, logger)).Register(events)
	for event := range events {
		fmt.Println("instances:", event.Instances)
	}
}

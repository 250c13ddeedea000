// Serves gRPC on ADDRESS, registers it as services/ledger, and calls TARGET through etcd's gRPC resolver.
// Usage: interop ENDPOINTS ADDRESS TARGET
package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/client/v3/naming/resolver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	address, target := os.Args[2], os.Args[3]
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client := must(clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ",")}))

	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go server.Serve(must(net.Listen("tcp", address)))
	manager := must(endpoints.NewManager(client, "services/ledger"))
	if err := manager.AddEndpoint(ctx, "services/ledger/"+address, endpoints.Endpoint{Addr: address}); err != nil {
		log.Fatal(err)
	}

	resolvers := grpc.WithResolvers(must(resolver.NewBuilder(client)))
	connection := must(grpc.NewClient(target, resolvers, grpc.WithTransportCredentials(insecure.NewCredentials())))
	request := &grpc_health_v1.HealthCheckRequest{}
	response := must(grpc_health_v1.NewHealthClient(connection).Check(ctx, request, grpc.WaitForReady(true)))
	fmt.Println(target, "is", response.Status)
	select {}
}

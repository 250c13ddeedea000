package main

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/go-kratos/kratos/v2"
	"github.com/go-kratos/kratos/v2/transport"
	kratosgrpc "github.com/go-kratos/kratos/v2/transport/grpc"
	kratoshttp "github.com/go-kratos/kratos/v2/transport/http"
	health "google.golang.org/grpc/health/grpc_health_v1"
)

// serveKratos runs an application with both servers. The first one supplies the registered port.
func serveKratos(name, host, firstScheme string) {
	address := net.JoinHostPort(host, "0")
	web := kratoshttp.NewServer(kratoshttp.Address(address))
	web.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, name) })
	servers := []transport.Server{web, kratosgrpc.NewServer(kratosgrpc.Address(address))}
	if firstScheme == "grpc" {
		slices.Reverse(servers)
	}
	must(0, kratos.New(kratos.Name(name), kratos.Server(servers...), kratos.Registrar(newConsul())).Run())
}

// callWithKratos calls a service by name with each protocol, and prints the responses or errors.
func callWithKratos(name string) {
	for scheme, call := range map[string]func(context.Context, string) (string, error){"http": callHTTP, "grpc": callGRPC} {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		response, err := call(ctx, "discovery:///"+name)
		cancel()
		if err != nil {
			response = err.Error()
		}
		fmt.Printf("result %s=%s\n", scheme, response)
	}
}

func callHTTP(ctx context.Context, target string) (string, error) {
	client, err := kratoshttp.NewClient(ctx, kratoshttp.WithEndpoint(target), kratoshttp.WithDiscovery(newConsul()),
		kratoshttp.WithBlock(), kratoshttp.WithTimeout(10*time.Second))
	if err != nil {
		return "", err
	}
	response, err := client.Do(must(http.NewRequestWithContext(ctx, http.MethodGet, "http://service/", nil)))
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

func callGRPC(ctx context.Context, target string) (string, error) {
	connection, err := kratosgrpc.DialInsecure(ctx, kratosgrpc.WithEndpoint(target), kratosgrpc.WithDiscovery(newConsul()),
		kratosgrpc.WithTimeout(10*time.Second))
	if err != nil {
		return "", err
	}
	response, err := health.NewHealthClient(connection).Check(ctx, &health.HealthCheckRequest{})
	return response.GetStatus().String(), err
}

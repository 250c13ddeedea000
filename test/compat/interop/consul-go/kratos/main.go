// Registers and resolves a service in the form that the Kratos framework uses with Consul: the URL of each server is a
// tagged address, the first server supplies Address and Port, and each server has a TCP check beside one TTL check.
//
// Usage: kratos serve HOST, or kratos call. The Consul client reads its address and token from the environment.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// serve starts two servers that respond with their scheme. The one that stands for gRPC comes first.
func serve(client *api.Client, host string) {
	service := &api.AgentServiceRegistration{
		ID: "greeter-1", Name: "greeter", Address: host, Tags: []string{"version=v1"},
		TaggedAddresses: map[string]api.ServiceAddress{},
		Checks:          api.AgentServiceChecks{{CheckID: "service:greeter-1", TTL: "20s", DeregisterCriticalServiceAfter: "600s"}},
	}
	for _, scheme := range []string{"grpc", "http"} {
		listener := must(net.Listen("tcp", host+":0"))
		go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, scheme) }))
		address, port := listener.Addr().String(), listener.Addr().(*net.TCPAddr).Port
		if service.Port == 0 {
			service.Port = port
		}
		service.TaggedAddresses[scheme] = api.ServiceAddress{Address: scheme + "://" + address, Port: port}
		service.Checks = append(service.Checks, &api.AgentServiceCheck{TCP: address, Interval: "1s", Timeout: "5s"})
	}
	must(0, client.Agent().ServiceRegister(service))
	for ; ; time.Sleep(2 * time.Second) {
		must(0, client.Agent().UpdateTTL("service:greeter-1", "pass", "pass"))
	}
}

// call prints, for each endpoint of the passing instances, its scheme and the server that responds there.
func call(client *api.Client) {
	entries, _, err := client.Health().Service("greeter", "", true, nil)
	for _, entry := range must(entries, err) {
		var endpoints []string
		for tag, tagged := range entry.Service.TaggedAddresses {
			if !strings.Contains(tag, "an_ipv") {
				endpoints = append(endpoints, tagged.Address)
			}
		}
		if len(endpoints) == 0 {
			endpoints = []string{fmt.Sprintf("http://%s:%d", entry.Service.Address, entry.Service.Port)}
		}
		for _, endpoint := range endpoints {
			scheme, address, _ := strings.Cut(endpoint, "://")
			fmt.Printf("%s=%s\n", scheme, must(io.ReadAll(must(http.Get("http://"+address)).Body)))
		}
	}
}

func main() {
	client := must(api.NewClient(api.DefaultConfig()))
	if os.Args[1] == "serve" {
		serve(client, os.Args[2])
	} else {
		call(client)
	}
}

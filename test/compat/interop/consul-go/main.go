// Tests Go's Consul client. Usage: interop ADDRESS TOKEN
// The keys config/web/color = "blue" and config/web/db/url must exist. When the service "web/watcher" is registered,
// the caller changes the color to "green". The token allows writing web/ and reading config/web/.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func equal(actual, expected any) {
	if fmt.Sprint(actual) != fmt.Sprint(expected) {
		panic(fmt.Sprintf("got %v, expected %v", actual, expected))
	}
}

func fails(err error, text string) {
	if err == nil || !strings.Contains(err.Error(), text) {
		panic(fmt.Sprintf("got %v, expected an error with %q", err, text))
	}
}

func run(name string, body func()) {
	start := time.Now()
	defer func() {
		var fault any
		if cause := recover(); cause != nil {
			fault = fmt.Sprint(cause)
		}
		outcome := map[string]any{"case": name, "fault": fault, "milliseconds": time.Since(start).Milliseconds()}
		check(json.NewEncoder(os.Stdout).Encode(outcome))
	}()
	body()
}

// waitFor follows a service with blocking queries until its status is as expected. "" means that it has no instance.
func waitFor(client *api.Client, service, status string) *api.ServiceEntry {
	options := &api.QueryOptions{WaitTime: 5 * time.Second}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		entries, meta, err := client.Health().Service(service, "", false, options)
		check(err)
		if len(entries) == 0 && status == "" {
			return nil
		}
		if len(entries) == 1 && entries[0].Checks.AggregatedStatus() == status {
			return entries[0]
		}
		options.WaitIndex = meta.LastIndex
	}
	panic(fmt.Sprintf("%s did not become %q", service, status))
}

func main() {
	client := must(api.NewClient(&api.Config{Address: os.Args[1], Token: os.Args[2]}))
	agent, kv := client.Agent(), client.KV()

	run("status", func() { equal(must(client.Status().Leader()) != "", true) })
	run("register", func() {
		check(agent.ServiceRegister(&api.AgentServiceRegistration{
			ID: "web:1", Name: "web", Address: "10.0.0.7", Port: 80, Tags: []string{"v2"},
			Meta: map[string]string{"team": "shop"}, Weights: &api.AgentWeights{Passing: 3, Warning: 1},
			Check: &api.AgentServiceCheck{TTL: "1m30s"},
		}))
		service := waitFor(client, "web", "critical").Service
		equal([]any{service.ID, service.Address, service.Port, service.Tags}, "[web:1 10.0.0.7 80 [v2]]")
		equal(service.Meta["team"], "shop")
	})
	run("heartbeat", func() {
		check(agent.UpdateTTL("service:web:1", "", api.HealthPassing))
		waitFor(client, "web", "passing")
		check(agent.UpdateTTL("service:web:1", "disk full", api.HealthCritical))
		equal(strings.Contains(waitFor(client, "web", "critical").Checks[0].Output, "disk full"), true)
		passing, _, err := client.Health().Service("web", "", true, nil)
		check(err)
		equal(len(passing), 0)
		check(agent.PassTTL("service:web:1", ""))
		waitFor(client, "web", "passing")
	})
	run("maintenance", func() {
		check(agent.EnableServiceMaintenance("web:1", "upgrade"))
		waitFor(client, "web", api.HealthMaint)
		check(agent.DisableServiceMaintenance("web:1"))
		waitFor(client, "web", "passing")
	})
	run("deregister", func() {
		check(agent.ServiceDeregister("web:1"))
		waitFor(client, "web", "")
		fails(agent.PassTTL("service:web:1", ""), "404")
	})
	run("TTL expiry and a late heartbeat", func() {
		check(agent.ServiceRegister(&api.AgentServiceRegistration{
			Name: "web/worker", Check: &api.AgentServiceCheck{TTL: "3s", Status: api.HealthPassing},
		}))
		waitFor(client, "web/worker", "passing")
		waitFor(client, "web/worker", "critical")
		check(agent.PassTTL("service:web/worker", ""))
		waitFor(client, "web/worker", "passing")
	})
	run("KV reads", func() {
		pair, _, err := kv.Get("config/web/color", nil)
		check(err)
		equal(string(pair.Value), "blue")
		pair, _, err = kv.Get("config/web/missing", &api.QueryOptions{RequireConsistent: true})
		check(err)
		equal(pair == nil, true)
		keys, _, err := kv.Keys("config/web/", "/", nil)
		check(err)
		equal(keys, "[config/web/color config/web/db/]")
	})
	run("KV blocking query", func() {
		_, meta, err := kv.List("config/web/", nil)
		check(err)
		check(agent.ServiceRegister(&api.AgentServiceRegistration{Name: "web/watcher"}))
		pairs, _, err := kv.List("config/web/", &api.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: time.Minute})
		check(err)
		equal(string(pairs[0].Value), "green")
	})
	run("RBAC", func() {
		_, _, err := kv.Get("secret", nil)
		fails(err, "403")
		fails(agent.ServiceRegister(&api.AgentServiceRegistration{Name: "billing"}), "403")
	})
	run("KV writes and locks are rejected", func() {
		_, err := kv.Put(&api.KVPair{Key: "config/web/color"}, nil)
		fails(err, "not supported")
		_, err = must(client.LockKey("config/lock")).Lock(nil)
		fails(err, "not supported")
	})
}

// Runs Prometheus' Consul service discovery against the catalog address given as the argument. Prints each target group
// as one JSON object: {"source": "shop/billing", "targets": [{"__address__": "...", ...}]}.
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	"github.com/prometheus/common/promslog"
	"github.com/prometheus/prometheus/discovery"
	"github.com/prometheus/prometheus/discovery/consul"
	"github.com/prometheus/prometheus/discovery/targetgroup"
)

func main() {
	configuration := consul.DefaultSDConfig
	configuration.Server = os.Args[1]
	configuration.RefreshInterval = model.Duration(time.Second)
	registry := prometheus.NewRegistry()
	metrics := configuration.NewDiscovererMetrics(registry, discovery.NewRefreshMetrics(registry))
	if err := metrics.Register(); err != nil {
		log.Fatal(err)
	}
	discoverer, err := configuration.NewDiscoverer(discovery.DiscovererOptions{
		Logger:  promslog.New(&promslog.Config{}),
		Metrics: metrics,
	})
	if err != nil {
		log.Fatal(err)
	}
	updates := make(chan []*targetgroup.Group)
	go discoverer.Run(context.Background(), updates)
	output := json.NewEncoder(os.Stdout)
	for groups := range updates {
		for _, group := range groups {
			targets := make([]model.LabelSet, 0, len(group.Targets))
			for _, target := range group.Targets {
				targets = append(targets, group.Labels.Merge(target))
			}
			if err := output.Encode(map[string]any{"source": group.Source, "targets": targets}); err != nil {
				log.Fatal(err)
			}
		}
	}
}

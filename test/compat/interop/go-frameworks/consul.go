package main

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strconv"

	"github.com/go-kratos/kratos/v2/registry"
	"github.com/hashicorp/consul/api"
)

// consul stands in for Kratos's Consul plugin, a separate module, and uses its format: each server's URL is a tagged
// address, and the first server supplies Address and Port. It sends no heartbeats.
type consul struct{ *api.Client }

func newConsul() consul { return consul{must(api.NewClient(api.DefaultConfig()))} }

func (c consul) Register(_ context.Context, instance *registry.ServiceInstance) error {
	service := api.AgentServiceRegistration{ID: instance.ID, Name: instance.Name, TaggedAddresses: map[string]api.ServiceAddress{}}
	for index, endpoint := range instance.Endpoints {
		server := must(url.Parse(endpoint))
		port := must(strconv.Atoi(server.Port()))
		if index == 0 {
			service.Address, service.Port = server.Hostname(), port
		}
		service.TaggedAddresses[server.Scheme] = api.ServiceAddress{Address: endpoint, Port: port}
		service.Checks = append(service.Checks, &api.AgentServiceCheck{TCP: server.Host, Interval: "1s"})
	}
	return c.Agent().ServiceRegister(&service)
}

func (c consul) Deregister(_ context.Context, instance *registry.ServiceInstance) error {
	return c.Agent().ServiceDeregister(instance.ID)
}

func (c consul) GetService(ctx context.Context, name string) ([]*registry.ServiceInstance, error) {
	return must(c.Watch(ctx, name)).Next()
}

func (c consul) Watch(ctx context.Context, name string) (registry.Watcher, error) {
	ctx, cancel := context.WithCancel(ctx)
	return &watcher{c, name, new(api.QueryOptions).WithContext(ctx), cancel}, nil
}

type watcher struct {
	consul
	name   string
	query  *api.QueryOptions
	cancel context.CancelFunc
}

var consulsOwnTag = regexp.MustCompile(`^[lw]an_ipv[46]$`)

func (w *watcher) Next() (instances []*registry.ServiceInstance, err error) {
	entries, meta, err := w.Health().Service(w.name, "", true, w.query)
	if err != nil {
		return nil, err
	}
	w.query.WaitIndex = meta.LastIndex
	for _, entry := range entries {
		var urls []string
		for tag, tagged := range entry.Service.TaggedAddresses {
			if !consulsOwnTag.MatchString(tag) {
				urls = append(urls, tagged.Address)
			}
		}
		if urls == nil {
			urls = []string{fmt.Sprintf("http://%s:%d", entry.Service.Address, entry.Service.Port)}
		}
		instances = append(instances, &registry.ServiceInstance{ID: entry.Service.ID, Name: w.name, Endpoints: urls})
	}
	return instances, nil
}

func (w *watcher) Stop() error {
	w.cancel()
	return nil
}

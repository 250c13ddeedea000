package main

import (
	"context"
	"errors"
	"fmt"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/client/v3/leasing"
	"go.etcd.io/etcd/client/v3/mirror"
	"go.etcd.io/etcd/client/v3/namespace"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.etcd.io/etcd/client/v3/ordering"
)

// leasingCache checks that each of two leasing clients invalidates its cached key before the other one writes it.
func leasingCache(ctx context.Context, client *clientv3.Client) error {
	one, closeOne, err := leasing.NewKV(client, "go/leases/")
	if err != nil {
		return err
	}
	defer closeOne()
	other, closeOther, err := leasing.NewKV(client, "go/leases/")
	if err != nil {
		return err
	}
	defer closeOther()
	value := func(cache clientv3.KV) (string, error) {
		found, err := cache.Get(ctx, "go/cached")
		if err != nil || len(found.Kvs) == 0 {
			return "", err
		}
		return string(found.Kvs[0].Value), nil
	}
	for round := range 10 {
		writer, reader := one, other
		if round%2 == 1 {
			writer, reader = other, one
		}
		written := fmt.Sprint(round)
		if _, err := writer.Put(ctx, "go/cached", written); err != nil {
			return err
		}
		// The second read is served from the cache.
		for range 2 {
			found, err := value(reader)
			if err := first(err, expect("the value", found, written)); err != nil {
				return err
			}
		}
	}
	changed, err := one.Txn(ctx).
		If(clientv3.Compare(clientv3.Value("go/cached"), "=", "9")).
		Then(clientv3.OpPut("go/cached", "by a transaction")).
		Commit()
	if err := first(err, expect("the transaction holds", changed != nil && changed.Succeeded, true)); err != nil {
		return err
	}
	found, err := value(other)
	if err := first(err, expect("the value", found, "by a transaction")); err != nil {
		return err
	}
	if _, err := other.Delete(ctx, "go/", clientv3.WithPrefix()); err != nil {
		return err
	}
	found, err = value(one)
	return first(err, expect("the value", found, ""))
}

// mirrorPrefix mirrors more than one page of keys, followed by updates.
func mirrorPrefix(ctx context.Context, client *clientv3.Client) error {
	const keys = 1500
	for begin := 0; begin < keys; begin += 100 {
		var puts []clientv3.Op
		for index := begin; index < begin+100; index++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("go/mirrored/%04d", index), "v"))
		}
		if _, err := client.Txn(ctx).Then(puts...).Commit(); err != nil {
			return err
		}
	}
	syncer := mirror.NewSyncer(client, "go/mirrored/", 0)
	pages, failed := syncer.SyncBase(ctx)
	copied := map[string]bool{}
	for page := range pages {
		for _, kv := range page.Kvs {
			copied[string(kv.Key)] = true
		}
	}
	if err := first(<-failed, expect("the keys copied", len(copied), keys)); err != nil {
		return err
	}
	updates := syncer.SyncUpdates(ctx)
	if _, err := client.Put(ctx, "go/mirrored/new", "v"); err != nil {
		return err
	}
	if _, err := client.Delete(ctx, "go/mirrored/0000"); err != nil {
		return err
	}
	var events []string
	for len(events) < 2 {
		update, ok := <-updates
		if err := first(update.Err(), expect("updates go on", ok, true)); err != nil {
			return err
		}
		for _, event := range update.Events {
			events = append(events, fmt.Sprint(event.Type, " ", string(event.Kv.Key)))
		}
	}
	return expect("the events", fmt.Sprint(events), "[PUT go/mirrored/new DELETE go/mirrored/0000]")
}

// orderedReads checks that serializable reads never return a revision older than one the client has seen.
func orderedReads(ctx context.Context, client *clientv3.Client) error {
	ordered := ordering.NewKV(client, ordering.NewOrderViolationSwitchEndpointClosure(client))
	if _, err := client.Put(ctx, "go/ordered", "v"); err != nil {
		return err
	}
	newest := int64(0)
	for index := range 50 {
		if _, err := client.Put(ctx, "go/ordered", fmt.Sprint(index)); err != nil {
			return err
		}
		options := []clientv3.OpOption{clientv3.WithSerializable()}
		if index%5 == 0 {
			options = nil
		}
		found, err := ordered.Get(ctx, "go/ordered", options...)
		// All members may lag briefly. The ordering package then returns an error instead of a stale response.
		if errors.Is(err, ordering.ErrNoGreaterRev) {
			continue
		}
		if err != nil {
			return err
		}
		if found.Header.Revision < newest {
			return fmt.Errorf("revision %d after %d", found.Header.Revision, newest)
		}
		newest = found.Header.Revision
	}
	return nil
}

// kubernetesStorage issues the storage requests of a Kubernetes API server.
func kubernetesStorage(ctx context.Context, client *clientv3.Client) error {
	store := kubernetes.Client{Client: client}
	store.Kubernetes = store
	const prefix = "/registry/pods/default/"
	created, err := store.OptimisticPut(ctx, prefix+"a", []byte("1"), 0, kubernetes.PutOptions{})
	if err := first(err, expect("created", created.Succeeded, true)); err != nil {
		return err
	}
	refused, err := store.OptimisticPut(ctx, prefix+"a", []byte("2"), 0, kubernetes.PutOptions{GetOnFailure: true})
	if err := first(err, expect("created twice", refused.Succeeded, false)); err != nil {
		return err
	}
	if err := expect("what is in the way", refused.KV.ModRevision, created.Revision); err != nil {
		return err
	}
	changed, err := store.OptimisticPut(ctx, prefix+"a", []byte("2"), created.Revision, kubernetes.PutOptions{})
	if err := first(err, expect("changed", changed.Succeeded, true)); err != nil {
		return err
	}
	for _, name := range []string{"b", "c", "d", "e"} {
		if _, err := store.OptimisticPut(ctx, prefix+name, []byte(name), 0, kubernetes.PutOptions{}); err != nil {
			return err
		}
	}
	if err := listInPages(ctx, store, prefix); err != nil {
		return err
	}
	before, err := store.Get(ctx, prefix+"a", kubernetes.GetOptions{Revision: created.Revision})
	if err := first(err, expect("the value before", string(before.KV.Value), "1")); err != nil {
		return err
	}
	count, err := store.Count(ctx, prefix, kubernetes.CountOptions{})
	if err := first(err, expect("the count", count, 5)); err != nil {
		return err
	}
	kept, err := store.OptimisticDelete(ctx, prefix+"a", created.Revision, kubernetes.DeleteOptions{GetOnFailure: true})
	if err := first(err, expect("deleted by an old revision", kept.Succeeded, false)); err != nil {
		return err
	}
	deleted, err := store.OptimisticDelete(ctx, prefix+"a", changed.Revision, kubernetes.DeleteOptions{})
	if err := first(err, expect("deleted", deleted.Succeeded, true)); err != nil {
		return err
	}
	return compactedHistory(ctx, client, store, prefix+"a", created.Revision, deleted.Revision)
}

func listInPages(ctx context.Context, store kubernetes.Client, prefix string) error {
	var names string
	options := kubernetes.ListOptions{Limit: 2}
	for pages := 1; ; pages++ {
		page, err := store.List(ctx, prefix, options)
		if err != nil {
			return err
		}
		for _, kv := range page.Kvs {
			names += string(kv.Key[len(prefix):])
			options.Continue = string(kv.Key) + "\x00"
		}
		options.Revision = page.Revision
		if int64(len(page.Kvs)) == page.Count {
			return first(expect("the pages", pages, 3), expect("the names", names, "abcde"))
		}
	}
}

// compactedHistory checks that reads and watches of compacted revisions fail, and that the watch reports the compact revision.
func compactedHistory(
	ctx context.Context, client *clientv3.Client, store kubernetes.Client, key string, old, current int64,
) error {
	if _, err := client.Compact(ctx, current, clientv3.WithCompactPhysical()); err != nil {
		return err
	}
	if _, err := store.Get(ctx, key, kubernetes.GetOptions{Revision: old}); !errors.Is(err, rpctypes.ErrCompacted) {
		return fmt.Errorf("a read of what is compacted: %v", err)
	}
	cancelled, ok := <-client.Watch(clientv3.WithRequireLeader(ctx), key, clientv3.WithRev(old))
	return first(
		expect("the watch answers", ok, true),
		expect("the watch's error", cancelled.Err(), rpctypes.ErrCompacted),
		expect("where it can go on", cancelled.CompactRevision, current),
	)
}

// namedEndpoints registers and watches the endpoints of a gRPC service under a prefix.
func namedEndpoints(ctx context.Context, client *clientv3.Client) error {
	manager, err := endpoints.NewManager(client, "go/service")
	if err != nil {
		return err
	}
	if err := manager.AddEndpoint(ctx, "go/service/1", endpoints.Endpoint{Addr: "127.0.0.1:1"}); err != nil {
		return err
	}
	changes, err := manager.NewWatchChannel(ctx)
	if err != nil {
		return err
	}
	known := <-changes
	if err := expect("the first list", len(known), 1); err != nil {
		return err
	}
	if err := manager.DeleteEndpoint(ctx, "go/service/1"); err != nil {
		return err
	}
	gone := <-changes
	return first(expect("one change", len(gone), 1), expect("it is gone", gone[0].Op, endpoints.Delete))
}

// namespaced checks that a namespaced client sees only the keys under its prefix.
func namespaced(ctx context.Context, client *clientv3.Client) error {
	inside := namespace.NewKV(client, "go/tenant/")
	events := namespace.NewWatcher(client, "go/tenant/").Watch(ctx, "", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if created := <-events; !created.Created {
		return fmt.Errorf("the watch is not created: %v", created.Err())
	}
	if _, err := inside.Put(ctx, "a", "1"); err != nil {
		return err
	}
	seen := <-events
	if err := first(seen.Err(), expect("the watched key", string(seen.Events[0].Kv.Key), "a")); err != nil {
		return err
	}
	everything, err := inside.Get(ctx, "", clientv3.WithFromKey())
	if err := first(err, expect("all it knows", len(everything.Kvs), 1)); err != nil {
		return err
	}
	outside, err := client.Get(ctx, "go/tenant/a")
	return first(err, expect("the key outside", len(outside.Kvs), 1))
}

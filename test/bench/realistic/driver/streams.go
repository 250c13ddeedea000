// Steps that use leases and watches.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// keepAlive renews one lease per stream. It uses the gRPC stream itself, because the client renews only every third of a TTL.
func keepAlive() result {
	const concurrency, ttl = 100, 600
	client := clientOf(benchUser)
	streamsCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var ids [concurrency]int64
	var streams [concurrency]pb.Lease_LeaseKeepAliveClient
	for i := range streams {
		ids[i] = int64(must(client.Grant(ctx, ttl)).ID)
		streams[i] = must(pb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(streamsCtx))
	}
	return timeRepeated(concurrency, func(worker int) {
		expect(streams[worker].Send(&pb.LeaseKeepAliveRequest{ID: ids[worker]}) == nil, "failed to send a keepalive")
		expect(must(streams[worker].Recv()).TTL == ttl, "a keepalive did not renew its lease")
	})
}

// watchPuts times rounds of concurrent puts, each until every watcher has received all its events.
func watchPuts(watchers, putsPerRound, rounds int) result {
	client, key := clientOf(benchUser), fmt.Sprintf("%swatched/%04x", rootPrefix, rand.N(1<<16))
	watchCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	var revision int64
	channels := make([]clientv3.WatchChan, watchers)
	for i := range channels {
		channels[i] = client.Watch(watchCtx, key, clientv3.WithCreatedNotify())
		created := <-channels[i]
		expect(created.Created && created.Err() == nil, "failed to create a watch: %v", created.Err())
		revision = created.Header.Revision
	}
	pass := func() {
		for range rounds {
			forEach(putsPerRound, min(putsPerRound, 100), func(n int) { must(client.Put(ctx, key, valueOf(n, 0))) })
			for _, channel := range channels {
				for seen := revision; seen < revision+int64(putsPerRound); {
					response, isOpen := <-channel
					expect(isOpen && response.Err() == nil, "a watch ended: %v", response.Err())
					for _, event := range response.Events {
						seen++
						expect(event.Kv.ModRevision == seen, "a watch skipped or repeated an event")
					}
				}
			}
			revision += int64(putsPerRound)
		}
	}
	if *warmUp > 0 {
		pass()
	}
	return timeOnce(pass)
}

// revokeLease revokes a lease with 25,000 keys.
func revokeLease() result {
	const prefix, keys = rootPrefix + "leased/", 25_000
	client := clientOf(rootUser)
	id := must(client.Grant(ctx, 600)).ID
	forEach(keys, 200, func(n int) { must(client.Put(ctx, fmt.Sprint(prefix, n), "", clientv3.WithLease(id))) })
	defer expectEmpty(client, prefix, clientv3.GetPrefixRangeEnd(prefix))
	return timeOnce(func() { must(client.Revoke(ctx, id)) })
}

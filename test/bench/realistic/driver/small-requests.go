// Steps that repeat a small request.
package main

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// putNewKeys inserts keys in random order into 200 prefixes beside the data set, then reads a sample back.
func putNewKeys(concurrency int) result {
	client := clientOf(benchUser)
	prefix := fmt.Sprintf("%snew/%04x/", rootPrefix, rand.N(1<<16))
	var puts atomic.Int64
	revisions := make([]int64, max(concurrency, minWarmUpConcurrency))
	figures := timeRepeated(concurrency, func(worker int) {
		index := rand.Int()
		key := fmt.Sprintf("%sp%03d/%016x", prefix, index%prefixCount, index)
		revision := must(client.Put(ctx, key, valueOf(index, 0))).Header.Revision
		expect(revision > revisions[worker], "a put did not advance the revision")
		revisions[worker] = revision
		puts.Add(1)
	})
	stored := must(client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(1000)))
	expect(stored.Count == puts.Load(), "%d puts were acknowledged, but %d keys exist", puts.Load(), stored.Count)
	for _, kv := range stored.Kvs {
		var index int
		must(fmt.Sscanf(string(kv.Key[len(kv.Key)-16:]), "%x", &index))
		checkValue(kv, index)
	}
	return figures
}

func get() result {
	client := clientOf(benchUser)
	return timeRepeated(100, func(int) {
		index := rand.N(*keyCount)
		checkRange(must(client.Get(ctx, keyOf(index))), index, 1, 1, false)
	})
}

// compareAndPut gives each worker its own keys, so every comparison must succeed.
func compareAndPut() result {
	const concurrency = 50
	client := clientOf(benchUser)
	written := make([]uint64, *keyCount)
	return timeRepeated(concurrency, func(worker int) {
		index := rand.N(*keyCount/concurrency)*concurrency + worker
		key := keyOf(index)
		read := must(client.Get(ctx, key))
		checkRange(read, index, 1, 1, false)
		generation := checkValue(read.Kvs[0], index)
		expect(written[index] == 0 || written[index] == generation, "%s has a stale value", key)
		written[index] = generation + 1
		isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", read.Kvs[0].ModRevision)
		response := must(client.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut(key, valueOf(index, generation+1))).Commit())
		expect(response.Succeeded, "the comparison of %s failed", key)
	})
}

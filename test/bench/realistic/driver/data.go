// The data set. Keys and values follow from an index, so any response can be checked without a copy of the store.
package main

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	rootPrefix  = "/bench/"
	dataPrefix  = rootPrefix + "data/"
	prefixCount = 200
)

func keysPerPrefix() int { return *keyCount / prefixCount }

func prefixOf(number int) string { return fmt.Sprintf("%sp%03d/", dataPrefix, number) }

// keyOf returns keys that sort like their indexes.
func keyOf(index int) string {
	return fmt.Sprintf("%sp%03d/key-%07d", dataPrefix, index/keysPerPrefix(), index)
}

// valueOf returns incompressible bytes. They start with the generation, which distinguishes the writes of one key.
func valueOf(index int, generation uint64) string {
	value := binary.LittleEndian.AppendUint64(make([]byte, 0, *valueBytes), generation)
	random := rand.NewPCG(uint64(index), generation)
	for len(value) < *valueBytes {
		value = binary.LittleEndian.AppendUint64(value, random.Uint64())
	}
	return string(value)
}

// checkValue returns the generation of a value.
func checkValue(kv *mvccpb.KeyValue, index int) uint64 {
	expect(len(kv.Value) == *valueBytes, "%s has a value of %d bytes", kv.Key, len(kv.Value))
	generation := binary.LittleEndian.Uint64(kv.Value)
	random := rand.NewPCG(uint64(index), generation)
	for offset := 8; offset < len(kv.Value); offset += 8 {
		if binary.LittleEndian.Uint64(kv.Value[offset:]) != random.Uint64() {
			expect(false, "%s has a wrong value", kv.Key)
		}
	}
	return generation
}

// checkRange checks that a response holds exactly `length` consecutive keys of the data set, out of `count`.
func checkRange(response *clientv3.GetResponse, first, length, count int, isKeysOnly bool) {
	expect(len(response.Kvs) == length, "got %d keys from %s, expected %d", len(response.Kvs), keyOf(first), length)
	expect(response.Count == int64(count), "got a count of %d from %s, expected %d", response.Count, keyOf(first), count)
	expect(response.More == (length < count), "got more=%t for %d of %d keys", response.More, length, count)
	for i, kv := range response.Kvs {
		if key := keyOf(first + i); string(kv.Key) != key {
			expect(false, "got key %s, expected %s", kv.Key, key)
		}
		if kv.Version < 1 || kv.CreateRevision < 2 || kv.ModRevision < kv.CreateRevision || kv.ModRevision > response.Header.Revision {
			expect(false, "%s has wrong revisions", kv.Key)
		}
		if !isKeysOnly {
			checkValue(kv, first+i)
		} else if len(kv.Value) > 0 {
			expect(false, "%s has a value in a list of keys", kv.Key)
		}
	}
}

func scatteredIndexes() []int { return rand.New(rand.NewPCG(1, 1)).Perm(*keyCount) }

// forEach calls `do` for 0 to count-1, from several goroutines.
func forEach(count, concurrency int, do func(n int)) {
	var next atomic.Int64
	var group sync.WaitGroup
	for range concurrency {
		group.Go(func() {
			for n := int(next.Add(1)) - 1; n < count; n = int(next.Add(1)) - 1 {
				do(n)
			}
		})
	}
	group.Wait()
}

// load writes the data set with one put per key.
func load() result {
	client, order := clientOf(benchUser), scatteredIndexes()
	return timeOnce(func() {
		forEach(len(order), 200, func(n int) { must(client.Put(ctx, keyOf(order[n]), valueOf(order[n], 0))) })
	})
}

// loadBatched writes the data set in transactions, which is faster for millions of keys.
func loadBatched() result {
	// Small enough that the log is compacted, so that a new member needs a snapshot.
	const batchKeys = 25
	client, order := clientOf(benchUser), scatteredIndexes()
	return timeOnce(func() {
		forEach(len(order)/batchKeys, 32, func(n int) {
			var puts []clientv3.Op
			for _, index := range order[n*batchKeys:][:batchKeys] {
				puts = append(puts, clientv3.OpPut(keyOf(index), valueOf(index, 0)))
			}
			must(client.Txn(ctx).Then(puts...).Commit())
		})
	})
}

// overwrite writes ten keys 3,000 times each.
func overwrite() result {
	const keys, versions = 10, 3000
	client := clientOf(benchUser)
	figures := timeOnce(func() {
		forEach(keys*versions, 100, func(n int) { must(client.Put(ctx, keyOf(n%keys), valueOf(n%keys, uint64(n)))) })
	})
	response := must(client.Get(ctx, dataPrefix, clientv3.WithPrefix()))
	checkRange(response, 0, keys, keys, false)
	for _, kv := range response.Kvs {
		expect(kv.Version == versions, "%s has version %d, expected %d", kv.Key, kv.Version, versions)
	}
	return figures
}

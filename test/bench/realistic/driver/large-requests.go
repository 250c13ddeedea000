// Steps that read or delete much of the data set. Responses are checked outside the timed part.
package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"runtime"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"
)

// uncachedRange selects the keys of a prefix with a range end that no earlier request had, so no cache can answer it.
func uncachedRange(prefix string) clientv3.OpOption {
	return clientv3.WithRange(fmt.Sprintf("%s~%016x", prefix, rand.Uint64()))
}

// listPrefixes reads each prefix once, in random order. The warm-up pass maps the store's pages into the server.
func listPrefixes() result {
	return timeLists(func(number int) (int, clientv3.OpOption) { return number, uncachedRange(prefixOf(number)) })
}

// listCached repeats one request as often as listPrefixes sends different ones.
func listCached() result {
	return timeLists(func(int) (int, clientv3.OpOption) { return 0, clientv3.WithPrefix() })
}

func timeLists(choose func(number int) (int, clientv3.OpOption)) result {
	client, length := clientOf(benchUser), keysPerPrefix()
	pass := func() result {
		var elapsed time.Duration
		for _, n := range rand.Perm(prefixCount) {
			var response *clientv3.GetResponse
			number, end := choose(n)
			elapsed += timeOf(func() { response = must(client.Get(ctx, prefixOf(number), end)) })
			checkRange(response, number*length, length, length, false)
		}
		return result{"value": milliseconds(elapsed)}
	}
	if *warmUp > 0 {
		pass()
	}
	runtime.GC()
	return observe(pass)
}

func listAll(isKeysOnly bool) result {
	client := clientOf(benchUser)
	var responses []*clientv3.GetResponse
	check := func() {
		for _, response := range responses {
			checkRange(response, 0, *keyCount, *keyCount, isKeysOnly)
		}
		responses = nil
	}
	list := func() {
		options := []clientv3.OpOption{uncachedRange(dataPrefix)}
		if isKeysOnly {
			options = append(options, clientv3.WithKeysOnly())
		}
		responses = append(responses, must(client.Get(ctx, dataPrefix, options...)))
	}
	if *warmUp > 0 {
		list()
		check()
	}
	runtime.GC()
	defer check()
	return timeOnce(list)
}

// listPaged reads pages at the revision of the first one, as Kubernetes does. After each page, it overwrites a random
// key of the range. Only the reads are timed.
func listPaged() result {
	const pageKeys = 500
	client := clientOf(benchUser)
	pass := func(keys int) (elapsed time.Duration) {
		end, generation := uncachedRange(dataPrefix), rand.Uint64()>>1
		from, revision := dataPrefix, int64(0)
		for first := 0; first < keys; first += pageKeys {
			var page *clientv3.GetResponse
			elapsed += timeOf(func() {
				page = must(client.Get(ctx, from, end, clientv3.WithLimit(pageKeys), clientv3.WithRev(revision)))
			})
			if revision == 0 {
				revision = page.Header.Revision
			}
			checkRange(page, first, min(pageKeys, *keyCount-first), *keyCount-first, false)
			for _, kv := range page.Kvs {
				if kv.ModRevision > revision {
					expect(false, "%s is newer than the revision of the list", kv.Key)
				}
			}
			from = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
			index := rand.N(*keyCount)
			must(client.Put(ctx, keyOf(index), valueOf(index, generation)))
		}
		return elapsed
	}
	if *warmUp > 0 {
		pass(*keyCount / 20)
	}
	return observe(func() result { return result{"value": milliseconds(pass(*keyCount))} })
}

// saveSnapshot receives into memory that is already mapped, so that the client's disk does not hide the difference.
func saveSnapshot() result {
	client, dataBytes := clientOf(rootUser), *keyCount**valueBytes
	buffer := bytes.NewBuffer(bytes.Repeat([]byte{1}, 2*dataBytes)[:0])
	figures := timeOnce(func() {
		stream := must(client.SnapshotWithVersion(ctx)).Snapshot
		defer stream.Close()
		must(buffer.ReadFrom(stream))
	})
	expect(buffer.Len() > dataBytes, "the snapshot has only %d bytes", buffer.Len())
	file := buffer.Next(buffer.Len() - sha256.Size)
	expect(sha256.Sum256(file) == [sha256.Size]byte(buffer.Bytes()), "the snapshot has a wrong checksum")
	for range 3 {
		index := rand.N(*keyCount)
		expect(bytes.Contains(file, []byte(valueOf(index, 0))), "the snapshot lacks the value of %s", keyOf(index))
	}
	return figures
}

// hashKV hashes the revision at which the step `load` ended.
func hashKV() result {
	client, revision := clientOf(rootUser), int64(*keyCount)+1
	var hash uint32
	figures := timeOnce(func() { hash = must(client.HashKV(ctx, endpointList()[0], revision)).Hash })
	expected := expectedHash(client, revision)
	expect(hash == expected, "HashKV returned %d, expected %d", hash, expected)
	return figures
}

// expectedHash computes the CRC-32C of the rows that etcd stores for the data set, in order of revision. Only the order
// of the concurrent puts comes from the server.
func expectedHash(client *clientv3.Client, revision int64) uint32 {
	keys := must(client.Get(ctx, dataPrefix, uncachedRange(dataPrefix), clientv3.WithKeysOnly(), clientv3.WithRev(revision)))
	indexes := make([]int, revision+1)
	for index, kv := range keys.Kvs {
		indexes[kv.ModRevision] = index
	}
	hash := crc32.New(crc32.MakeTable(crc32.Castagnoli))
	hash.Write([]byte("key"))
	for written := int64(2); written <= revision; written++ {
		kv := keys.Kvs[indexes[written]]
		row := binary.BigEndian.AppendUint64(append(binary.BigEndian.AppendUint64(nil, uint64(written)), '_'), 0)
		value := []byte(valueOf(indexes[written], 0))
		stored := &mvccpb.KeyValue{Key: kv.Key, CreateRevision: written, ModRevision: written, Version: 1, Value: value}
		hash.Write(must(proto.MarshalOptions{}.MarshalAppend(row, stored)))
	}
	return hash.Sum32()
}

func deletePrefix(client *clientv3.Client, prefix string, keys int) {
	deleted := must(client.Delete(ctx, prefix, clientv3.WithPrefix())).Deleted
	expect(deleted == int64(keys), "deleted %d keys of %s, expected %d", deleted, prefix, keys)
}

func expectEmpty(client *clientv3.Client, from, to string) {
	count := must(client.Get(ctx, from, clientv3.WithRange(to), clientv3.WithCountOnly())).Count
	expect(count == 0, "%d keys remain after the deletion of %s", count, from)
}

// deletePrefixes deletes 50 prefixes, one at a time, after 10 as a warm-up.
func deletePrefixes() result {
	client := clientOf(benchUser)
	deleteEach := func(from, to int) {
		for number := from; number < to; number++ {
			deletePrefix(client, prefixOf(number), keysPerPrefix())
		}
	}
	deleteEach(0, 10)
	defer expectEmpty(client, prefixOf(0), prefixOf(60))
	return timeOnce(func() { deleteEach(10, 60) })
}

// deleteWide deletes the second half of the data set, p100 to p199, in one request.
func deleteWide() result {
	client := clientOf(benchUser)
	defer expectEmpty(client, prefixOf(100), prefixOf(prefixCount))
	return timeOnce(func() { deletePrefix(client, dataPrefix+"p1", *keyCount/2) })
}

// compactDeleted deletes the data set, and then times a compaction that responds when its work is done.
func compactDeleted() result {
	client := clientOf(rootUser)
	revision := must(client.Delete(ctx, dataPrefix, clientv3.WithPrefix())).Header.Revision
	return timeOnce(func() { must(client.Compact(ctx, revision, clientv3.WithCompactPhysical())) })
}

// Steps that set up a cluster, or that observe it while the caller starts and kills members.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func enableAuth() result {
	client := must(connect(rootUser))
	defer client.Close()
	for _, name := range []string{rootUser, benchUser} {
		must(client.RoleAdd(ctx, name))
		must(client.UserAdd(ctx, name, password))
		must(client.UserGrantRole(ctx, name, name))
	}
	readWrite := clientv3.PermissionType(clientv3.PermReadWrite)
	must(client.RoleGrantPermission(ctx, benchUser, rootPrefix, clientv3.GetPrefixRangeEnd(rootPrefix), readWrite))
	must(client.AuthEnable(ctx))
	return nil
}

// status reports the index of the leader among the endpoints, and the size of its store.
func status() result {
	client := clientOf(rootUser)
	for ; ; time.Sleep(10 * time.Millisecond) {
		for i, endpoint := range endpointList() {
			if response := must(client.Status(ctx, endpoint)); response.Leader == response.Header.MemberId {
				return result{"leader": float64(i), "storeMib": float64(response.DbSize) / (1 << 20)}
			}
		}
	}
}

// firstResponse reports when a member answers a linearizable read. The caller starts it on "ready", and closes the input
// once it serves clients. After a dial that came too early, gRPC would wait for a second.
func firstResponse() result {
	report("ready", nil)
	must(io.Copy(io.Discard, os.Stdin))
	clientOf(benchUser)
	return result{"atMs": monotonicMs()}
}

// join adds a learner, which the caller starts on "ready", and measures until it is a voter and answers a linearizable
// read. The caller closes the input once the learner serves clients: etcd accepts an earlier promotion, which blocks the
// quorum. The first endpoint is the existing member, and the second is the new one.
func join() result {
	existing, joining := endpointList()[0], endpointList()[1]
	existingPeer, joiningPeer, _ := strings.Cut(*peerURLs, ",")
	*endpoints = existing
	client := clientOf(rootUser)
	// The data directory was loaded by a member with another address.
	must(client.MemberUpdate(ctx, must(client.MemberList(ctx)).Members[0].ID, []string{existingPeer}))
	figures := timeOnce(func() {
		id := must(client.MemberAddAsLearner(ctx, []string{joiningPeer})).Member.ID
		report("ready", nil)
		// A cluster that is in service receives writes meanwhile.
		untilInputEnds(100*time.Millisecond, func(context.Context, int, time.Time) {
			must(client.Put(ctx, rootPrefix+"joining", ""))
		})
		for ; ; time.Sleep(20 * time.Millisecond) {
			_, err := client.MemberPromote(ctx, id)
			if err == nil {
				break
			}
			expect(errors.Is(err, rpctypes.ErrMemberLearnerNotReady) || errors.Is(err, rpctypes.ErrUnhealthy), "%v", err)
		}
		*endpoints = joining
		readOnceVoter()
	})
	report("joined", nil)
	revision := must(client.Get(ctx, rootPrefix)).Header.Revision
	hash := must(client.HashKV(ctx, existing, revision)).Hash
	expect(must(client.HashKV(ctx, joining, revision)).Hash == hash, "the new member has a different hash")
	return figures
}

// readOnceVoter retries until the new member has applied its own promotion. A learner rejects linearizable reads.
func readOnceVoter() {
	for ; ; time.Sleep(5 * time.Millisecond) {
		client, err := connect(benchUser)
		if err == nil {
			var response *clientv3.GetResponse
			response, err = client.Get(ctx, keyOf(*keyCount-1))
			client.Close()
			if err == nil {
				checkRange(response, *keyCount-1, 1, 1, false)
				return
			}
		}
		expect(strings.Contains(err.Error(), "learner"), "%v", err)
	}
}

// writeSteadily starts a put every 5 ms and reports each acknowledgement. A client that waited for one put at a time
// would measure its own timeout, because a request that was forwarded to a dead leader may never be answered.
func writeSteadily() result {
	prefix := fmt.Sprintf("%ssteady/%d/", rootPrefix, time.Now().UnixNano())
	client := clientOf(benchUser)
	var acknowledged sync.Map
	untilInputEnds(5*time.Millisecond, func(input context.Context, n int, _ time.Time) {
		key, sentMs := fmt.Sprint(prefix, n), monotonicMs()
		if _, err := client.Put(input, key, key); err == nil {
			report("acknowledged", result{"sentMs": sentMs, "atMs": monotonicMs()})
			acknowledged.Store(key, true)
		}
	})
	for _, kv := range must(client.Get(ctx, prefix, clientv3.WithPrefix())).Kvs {
		acknowledged.Delete(string(kv.Value))
	}
	for key := range acknowledged.Range {
		expect(false, "the acknowledged write of %s was lost", key)
	}
	return nil
}

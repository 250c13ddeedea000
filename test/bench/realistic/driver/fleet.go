// A fleet of processes, each with its own connection, a lease, a registration and watches on other services.
package main

import (
	"bufio"
	"cmp"
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

var fleetSize = flag.Int("processes", 5000, "for the steps fleet-*: the number of processes, a multiple of 250")

const (
	instancesPerService = 50
	watchesPerProcess   = 5
	fleetTtlSeconds     = 15
	// The number of processes that start, update or are replaced at the same time.
	fleetConcurrency = 200
)

type process struct {
	client  *clientv3.Client
	lease   clientv3.LeaseID
	key     string
	running context.Context
	stop    context.CancelFunc
}

var fleet struct {
	processes []*process
	// All processes share one login, because thousands of password checks would hide everything else.
	token string
	// The record that the current update writes, and the events with it that watches have received.
	record atomic.Pointer[string]
	events atomic.Int64
	// All events and the responses that carried them.
	allEvents, responses atomic.Int64
	lostLeases           atomic.Int64
	// The slowest renewal of a phase, and the longest time by which this program sent one late.
	renewalMs, driverDelayMs atomic.Int64
}

func servicePrefix(n int) string {
	return fmt.Sprintf("%sservices/service-%03d/", rootPrefix, n%(*fleetSize/instancesPerService))
}

func recordOf(version int64) string {
	return fmt.Sprintf(`{"version":%d,"address":"10.0.0.1","port":8080,"zone":"zone-a","metadata":"%s"}`, version, strings.Repeat("m", 100))
}

// retry repeats an idempotent request, which may time out or fail in a leader change, for up to a minute.
func retry[T any](send func(context.Context) (T, error)) T {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		attempt, cancel := context.WithTimeout(ctx, 20*time.Second)
		response, err := send(attempt)
		cancel()
		if err == nil || err == rpctypes.ErrLeaseNotFound {
			return response
		}
		expect(time.Now().Before(deadline), "%v", err)
	}
}

func startProcess(n, generation int) *process {
	config := clientConfig()
	first := n % len(config.Endpoints)
	config.Endpoints = slices.Concat(config.Endpoints[first:], config.Endpoints[:first])
	// One connection at a time, as with the SDK. By default the client connects to every endpoint.
	config.DialOptions = []grpc.DialOption{grpc.WithDisableServiceConfig()}
	config.Token = fleet.token
	client := must(clientv3.New(config))
	running, stop := context.WithCancel(ctx)
	lease := retry(func(ctx context.Context) (*clientv3.LeaseGrantResponse, error) {
		return client.Grant(ctx, fleetTtlSeconds)
	}).ID
	go renew(running, client, lease)
	started := &process{client, lease, fmt.Sprintf("%sinstance-%05d-%d", servicePrefix(n), n, generation), running, stop}
	started.register(0)
	return started
}

// renew sends the same requests as the client's KeepAlive. That one polls three times a second, which for 10,000 clients
// in one process takes more CPU time than a small machine has.
func renew(running context.Context, client *clientv3.Client, lease clientv3.LeaseID) {
	var stream pb.Lease_LeaseKeepAliveClient
	for due := time.Now(); running.Err() == nil; time.Sleep(time.Until(due)) {
		raiseTo(&fleet.driverDelayMs, time.Since(due))
		sent := time.Now()
		var response *pb.LeaseKeepAliveResponse
		for response == nil && running.Err() == nil {
			var err error
			if stream == nil {
				stream, err = pb.NewLeaseClient(client.ActiveConnection()).LeaseKeepAlive(clientv3.WithRequireLeader(running), grpc.WaitForReady(true))
			}
			if err == nil && stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease)}) == nil {
				response, _ = stream.Recv()
			}
			if response == nil {
				stream = nil
				time.Sleep(500 * time.Millisecond)
			}
		}
		if running.Err() != nil {
			return
		}
		raiseTo(&fleet.renewalMs, time.Since(sent))
		// The client would also give up a lease that it has not renewed for a TTL.
		if response.TTL <= 0 || time.Since(due) > fleetTtlSeconds*time.Second*2/3 {
			fleet.lostLeases.Add(1)
			return
		}
		due = time.Now().Add(fleetTtlSeconds * time.Second / 3)
	}
}

func raiseTo(highestMs *atomic.Int64, duration time.Duration) {
	for old := highestMs.Load(); duration.Milliseconds() > old && !highestMs.CompareAndSwap(old, duration.Milliseconds()); {
		old = highestMs.Load()
	}
}

// watch uses the gRPC stream itself, because the client passes each response through several goroutines.
func (p *process) watch(n int) {
	// The last revision that each watch has received.
	var revisions [watchesPerProcess]int64
	open := func() (stream pb.Watch_WatchClient, err error) {
		stream, err = pb.NewWatchClient(p.client.ActiveConnection()).Watch(p.running, grpc.WaitForReady(true))
		for i := 0; i < watchesPerProcess && err == nil; i++ {
			prefix := servicePrefix(n + 1 + i)
			create := &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix))}
			if revisions[i] > 0 {
				create.StartRevision = revisions[i] + 1
			}
			err = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
			// Like the client, wait for each watch before creating the next.
			for isCreated := false; !isCreated && err == nil; {
				isCreated, err = receive(stream, &revisions)
			}
		}
		return stream, err
	}
	stream, err := open()
	go func() {
		for p.running.Err() == nil {
			if err == nil {
				_, err = receive(stream, &revisions)
			} else {
				time.Sleep(100 * time.Millisecond)
				stream, err = open()
			}
		}
	}()
}

func receive(stream pb.Watch_WatchClient, revisions *[watchesPerProcess]int64) (isCreated bool, err error) {
	response, err := stream.Recv()
	if err != nil {
		return false, err
	}
	expect(!response.Canceled, "a watch was canceled: %s", response.CancelReason)
	revision := &revisions[response.WatchId]
	if response.Created {
		*revision = cmp.Or(*revision, response.Header.Revision)
		return true, nil
	}
	var updates int64
	record := *fleet.record.Load()
	for _, event := range response.Events {
		expect(event.Kv.ModRevision > *revision, "a watch repeated an event")
		*revision = event.Kv.ModRevision
		if string(event.Kv.Value) == record {
			updates++
		}
	}
	fleet.responses.Add(1)
	fleet.allEvents.Add(int64(len(response.Events)))
	fleet.events.Add(updates)
	return false, nil
}

func (p *process) register(version int64) {
	retry(func(ctx context.Context) (*clientv3.TxnResponse, error) {
		// The condition keeps a repeated request from causing a second event.
		record := recordOf(version)
		isCurrent := clientv3.Compare(clientv3.Value(p.key), "=", record)
		return p.client.Txn(ctx).If(isCurrent).Else(clientv3.OpPut(p.key, record, clientv3.WithLease(p.lease))).Commit()
	})
}

// fleetPhase adds the leases that were lost so far and the number of events to the figures of a phase.
func fleetPhase(do func()) result {
	events, responses := fleet.allEvents.Load(), fleet.responses.Load()
	figures := timeOnce(do)
	figures["events"], figures["responses"] = float64(fleet.allEvents.Load()-events), float64(fleet.responses.Load()-responses)
	figures["renewalMs"], figures["driverDelayMs"] = float64(fleet.renewalMs.Swap(0)), float64(fleet.driverDelayMs.Swap(0))
	registered := retry(func(ctx context.Context) (*clientv3.GetResponse, error) {
		return clientOf(benchUser).Get(ctx, rootPrefix+"services/", clientv3.WithPrefix(), clientv3.WithCountOnly())
	}).Count
	figures["lostLeases"] = float64(max(fleet.lostLeases.Load(), int64(*fleetSize)-registered))
	return figures
}

// fleetRegister causes no events, because the watches are created last. fleetDeploy mixes the two.
func fleetRegister() result {
	expect(*fleetSize > 0 && *fleetSize%(instancesPerService*watchesPerProcess) == 0, "-processes must be a multiple of 250")
	if client := clientOf(benchUser); *hasAuth {
		fleet.token = must(client.Authenticate(ctx, benchUser, password)).Token
	}
	fleet.record.Store(new(""))
	fleet.processes = make([]*process, *fleetSize)
	return fleetPhase(func() {
		forEach(*fleetSize, fleetConcurrency, func(n int) { fleet.processes[n] = startProcess(n, 0) })
		forEach(*fleetSize, fleetConcurrency, func(n int) { fleet.processes[n].watch(n) })
	})
}

func fleetKeepAlive() result {
	return fleetPhase(func() { time.Sleep(fleetTtlSeconds * time.Second) })
}

// fleetUpdate changes every registration, and waits until every watch has received the changes.
func fleetUpdate() result {
	fleet.events.Store(0)
	fleet.record.Store(new(recordOf(1)))
	expected := int64(*fleetSize * watchesPerProcess * instancesPerService)
	return fleetPhase(func() {
		forEach(*fleetSize, fleetConcurrency, func(n int) { fleet.processes[n].register(1) })
		// The registration of a lost lease causes no event.
		for deadline := time.Now().Add(3 * time.Minute); fleet.events.Load() < expected && fleet.lostLeases.Load() == 0; {
			expect(time.Now().Before(deadline), "the watches received %d of %d events", fleet.events.Load(), expected)
			time.Sleep(10 * time.Millisecond)
		}
	})
}

// fleetDeploy replaces every process: the new one registers, and then the old one revokes its lease and disconnects.
func fleetDeploy() result {
	return fleetPhase(func() {
		forEach(*fleetSize, fleetConcurrency, func(n int) {
			old := fleet.processes[n]
			fleet.processes[n] = startProcess(n, 1)
			fleet.processes[n].watch(n)
			old.stop()
			retry(func(ctx context.Context) (*clientv3.LeaseRevokeResponse, error) {
				return old.client.Revoke(ctx, old.lease)
			})
			old.client.Close()
		})
	})
}

// fleetFailover waits for the caller to kill a member and to send the remaining process IDs, and then for two TTLs.
func fleetFailover() result {
	report("ready", nil)
	*pids = strings.TrimSpace(must(bufio.NewReader(os.Stdin).ReadString('\n')))
	return fleetPhase(func() { time.Sleep(2 * fleetTtlSeconds * time.Second) })
}

#!/usr/bin/env bash
# etcd: a watch canceled by compaction blocks progress responses on its stream until the client also cancels it.
#
# Package:   go.etcd.io/etcd/server/v3 3.6.5 (Go module), called over gRPC with its own message types
# Behaviour: a WatchProgressRequest on a stream with one watch gets a response. A second watch on the stream then starts
#            at a compacted revision, and the server responds with `canceled` and the compact revision. After that,
#            progress requests on the stream get no response for any watch.
# Expected:  a watch that the server has canceled does not affect the other watches.
# Seen:      before the second watch: answered
#            after it was canceled by the server: silence
#            after the client has canceled it, too: answered
# Remedy:    send a WatchCancelRequest for every watch that the server cancels because of compaction.
#
# Needs Go. Exits with status 0 if the behaviour reproduces, and 1 otherwise.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat >main.go <<'GO'
package main

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/embed"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func must(err error) {
	if err != nil {
		fmt.Println(err)
		os.Exit(2)
	}
}

func main() {
	free, _ := url.Parse("http://127.0.0.1:0")
	config := embed.NewConfig()
	config.Dir, config.LogLevel = "data", "panic"
	config.ListenClientUrls, config.ListenPeerUrls = []url.URL{*free}, []url.URL{*free}
	server, err := embed.StartEtcd(config)
	must(err)
	defer server.Close()
	<-server.Server.ReadyNotify()

	conn, err := grpc.NewClient(server.Clients[0].Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(err)
	ctx := context.Background()
	kv := pb.NewKVClient(conn)
	put := func() int64 {
		answer, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("a"), Value: []byte("x")})
		must(err)
		return answer.Header.Revision
	}
	put()
	_, err = kv.Compact(ctx, &pb.CompactionRequest{Revision: put()})
	must(err)

	stream, err := pb.NewWatchClient(conn).Watch(ctx)
	must(err)
	answers := make(chan *pb.WatchResponse, 100)
	go func() {
		for {
			answer, err := stream.Recv()
			if err != nil {
				return
			}
			answers <- answer
		}
	}()
	watch := func(from int64) {
		request := &pb.WatchCreateRequest{Key: []byte("a"), StartRevision: from}
		must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}))
	}
	until := func(is func(*pb.WatchResponse) bool) bool {
		for late := time.After(3 * time.Second); ; {
			select {
			case answer := <-answers:
				if is(answer) {
					return true
				}
			case <-late:
				return false
			}
		}
	}
	progress := func() string {
		must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}))
		if until(func(a *pb.WatchResponse) bool { return !a.Created && !a.Canceled && len(a.Events) == 0 }) {
			return "answered"
		}
		return "silence"
	}

	watch(0)
	until(func(a *pb.WatchResponse) bool { return a.Created })
	put()
	until(func(a *pb.WatchResponse) bool { return len(a.Events) > 0 })
	first := progress()
	fmt.Println("before the second watch:", first)

	watch(1)
	var dead int64
	until(func(a *pb.WatchResponse) bool { dead = a.WatchId; return a.Canceled && a.CompactRevision > 0 })
	second := progress()
	fmt.Println("after it was canceled by the server:", second)

	must(stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: dead}}}))
	until(func(a *pb.WatchResponse) bool { return a.Canceled })
	third := progress()
	fmt.Println("after the client has canceled it, too:", third)
	if first != "answered" || second != "silence" || third != "answered" {
		os.Exit(1)
	}
}
GO
go mod init finding >log 2>&1 || { cat log; exit 2; }
go get go.etcd.io/etcd/server/v3@v3.6.5 >log 2>&1 || { cat log; exit 2; }
go mod tidy >log 2>&1 || { cat log; exit 2; }
go build -o finding .
./finding

// Large messages over a slow link. grpc-go sizes its receive window from the server's acknowledgements of its pings, so
// the result depends on what the connection has carried before.
package main

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	linkDelay          = 40 * time.Millisecond
	linkBytesPerSecond = 100_000_000 / 8
)

// forward copies one direction of a connection at the link's rate and with its delay.
func forward(from, to net.Conn) {
	type packet struct {
		data []byte
		due  time.Time
	}
	packets := make(chan packet, 1024)
	go func() {
		defer to.Close()
		for next := range packets {
			time.Sleep(time.Until(next.due))
			to.Write(next.data)
		}
	}()
	defer close(packets)
	for sent := time.Now(); ; {
		data := make([]byte, 16*1024)
		length, err := from.Read(data)
		if err != nil {
			return
		}
		if now := time.Now(); now.After(sent) {
			sent = now
		}
		sent = sent.Add(time.Duration(length) * time.Second / linkBytesPerSecond)
		packets <- packet{data[:length], sent.Add(linkDelay)}
	}
}

func slowClient() *clientv3.Client {
	config := clientConfig()
	config.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
		server := must(net.Dial("tcp", strings.TrimPrefix(endpointList()[0], "http://")))
		client, link := net.Pipe()
		go forward(link, server)
		go forward(server, link)
		return client, nil
	})}
	return must(clientv3.New(config))
}

// slowLink times a response of 4 MiB and then a request of 1 MiB, on connections with different histories.
func slowLink() result {
	const prefix, keys, size = rootPrefix + "slow-link/", 256, 16 * 1024
	for n := range keys {
		must(clientOf(benchUser).Put(ctx, fmt.Sprint(prefix, n), strings.Repeat("v", size)))
	}
	list := func(client *clientv3.Client, limit int) {
		found := len(must(client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithLimit(int64(limit)))).Kvs)
		expect(found == limit, "listed %d keys, expected %d", found, limit)
	}
	callRarely := func(client *clientv3.Client) {
		for range 2 {
			must(client.Get(ctx, rootPrefix))
			time.Sleep(5 * time.Second)
		}
	}
	histories := map[string]func(*clientv3.Client){
		"new":   func(*clientv3.Client) {},
		"quiet": callRarely,
		"listed": func(client *clientv3.Client) {
			list(client, 8)
			callRarely(client)
		},
	}
	figures := result{}
	var turn sync.Mutex
	var group sync.WaitGroup
	for name, history := range histories {
		group.Go(func() {
			client := slowClient()
			defer client.Close()
			must(client.Get(ctx, rootPrefix))
			history(client)
			turn.Lock()
			defer turn.Unlock()
			figures[name+"ResponseMs"] = milliseconds(timeOf(func() { list(client, keys) }))
			value := strings.Repeat("v", 1<<20)
			figures[name+"RequestMs"] = milliseconds(timeOf(func() { must(client.Put(ctx, rootPrefix+name, value)) }))
		})
	}
	group.Wait()
	return figures
}

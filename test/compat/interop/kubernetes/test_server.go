// Package testserver replaces the Kubernetes package that starts an embedded etcd. For each test, it starts the program
// given in SERVER, a JSON array of the command and its initial arguments.
package testserver

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	storagetesting "k8s.io/apiserver/pkg/storage/testing"
)

const (
	patience  = time.Minute
	lastWords = 500
)

// NewTestConfig returns a configuration that tests can modify before calling RunEtcd.
func NewTestConfig(testing.TB) *embed.Config {
	return embed.NewConfig()
}

// RunEtcd starts a server that is stopped when the test ends, and returns a client that counts its requests.
func RunEtcd(t testing.TB, config *embed.Config) *kubernetes.Client {
	t.Helper()
	if config == nil {
		config = NewTestConfig(t)
	}
	endpoint, ended := start(t, config)
	client, err := kubernetes.New(clientv3.Config{Endpoints: []string{endpoint}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	untilServing(t, client, ended)
	recorder := storagetesting.NewKubernetesRecorder(client.Kubernetes)
	client.KV = storagetesting.NewKVRecorder(client.KV, recorder)
	client.Kubernetes = recorder
	return client
}

// start returns the server's address and a channel that is closed when the server exits.
func start(t testing.TB, config *embed.Config) (string, <-chan struct{}) {
	t.Helper()
	var command []string
	if err := json.Unmarshal([]byte(os.Getenv("SERVER")), &command); err != nil {
		t.Fatal(err)
	}
	client, peer := freeURL(t), freeURL(t)
	server := exec.Command(command[0], append(command[1:],
		"--data-dir", t.TempDir(),
		"--listen-client-urls", client, "--advertise-client-urls", client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", "default="+peer,
		"--watch-progress-notify-interval", config.WatchProgressNotifyInterval.String())...)
	var log bytes.Buffer
	server.Stderr = &log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	ended := make(chan struct{})
	go func() {
		_ = server.Wait()
		close(ended)
	}()
	t.Cleanup(func() {
		_ = server.Process.Kill()
		<-ended
		if t.Failed() {
			text := log.String()
			t.Log("the server's last words: " + text[max(0, len(text)-lastWords):])
		}
	})
	return client, ended
}

func freeURL(t testing.TB) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	return "http://" + listener.Addr().String()
}

func untilServing(t testing.TB, client *kubernetes.Client, ended <-chan struct{}) {
	t.Helper()
	end := time.Now().Add(patience)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err := client.KV.Get(ctx, "any")
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
		select {
		case <-ended:
			t.Fatal("the server ended")
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// Runs etcd's Go recipes for the mixed-client tests. Reads `ID COMMAND ARGUMENTS...` lines from stdin and prints
// `ID ok TEXT` or `ID error TEXT` when a command finishes. Commands run concurrently.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"go.uber.org/zap"
)

// held stores acquired resources by kind and name, so that later commands can release them.
type peer struct {
	client *clientv3.Client
	mutex  sync.Mutex
	held   map[string]func() error
	// resolved holds the addresses of each watched service, by key.
	resolved map[string]map[string]string
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: strings.Split(os.Args[1], ","), Logger: zap.NewNop()})
	if err != nil {
		panic(err)
	}
	own := &peer{client: client, held: map[string]func() error{}, resolved: map[string]map[string]string{}}
	output := sync.Mutex{}
	running := sync.WaitGroup{}
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		running.Add(1)
		go func() {
			defer running.Done()
			text, err := own.run(fields[1], fields[2], fields[3:])
			output.Lock()
			defer output.Unlock()
			if err != nil {
				fmt.Println(fields[0], "error", strings.ReplaceAll(err.Error(), "\n", " "))
			} else {
				fmt.Println(fields[0], "ok", text)
			}
		}()
	}
	running.Wait()
}

func (p *peer) run(command, name string, arguments []string) (string, error) {
	ctx := context.Background()
	switch command {
	case "lock":
		session, err := p.session()
		if err != nil {
			return "", err
		}
		mutex := concurrency.NewMutex(session, name)
		return "", p.take("lock", name, mutex.Lock(ctx), func() error { return mutex.Unlock(ctx) })
	case "campaign":
		session, err := p.session()
		if err != nil {
			return "", err
		}
		election := concurrency.NewElection(session, name)
		err = election.Campaign(ctx, arguments[0])
		return "", p.take("campaign", name, err, func() error { return election.Resign(ctx) })
	case "read", "write":
		session, err := p.session()
		if err != nil {
			return "", err
		}
		lock := recipe.NewRWMutex(session, name)
		if command == "read" {
			return "", p.take("read", name, lock.RLock(), lock.RUnlock)
		}
		return "", p.take("write", name, lock.Lock(), lock.Unlock)
	case "hold":
		barrier := recipe.NewBarrier(p.client, name)
		return "", p.take("hold", name, barrier.Hold(), barrier.Release)
	case "wait":
		return "", recipe.NewBarrier(p.client, name).Wait()
	case "enter":
		session, err := p.session()
		if err != nil {
			return "", err
		}
		count, err := strconv.Atoi(arguments[0])
		if err != nil {
			return "", err
		}
		barrier := recipe.NewDoubleBarrier(session, name, count)
		return "", p.take("enter", name, barrier.Enter(), barrier.Leave)
	case "enqueue":
		priority, err := strconv.ParseUint(arguments[1], 10, 16)
		if err != nil {
			return "", err
		}
		return "", recipe.NewPriorityQueue(p.client, name).Enqueue(arguments[0], uint16(priority))
	case "dequeue":
		return recipe.NewPriorityQueue(p.client, name).Dequeue()
	case "add":
		return p.add(name)
	case "contend":
		contenders, err := strconv.Atoi(arguments[0])
		if err != nil {
			return "", err
		}
		return p.contend(ctx, name, contenders)
	case "resolve":
		return p.resolve(ctx, name)
	case "release":
		return "", p.release(arguments[0], name)
	}
	return "", errors.New("no such command: " + command)
}

func (p *peer) session() (*concurrency.Session, error) {
	return concurrency.NewSession(p.client, concurrency.WithTTL(30))
}

func (p *peer) take(kind, name string, err error, release func() error) error {
	if err == nil {
		p.mutex.Lock()
		defer p.mutex.Unlock()
		p.held[kind+" "+name] = release
	}
	return err
}

func (p *peer) release(kind, name string) error {
	p.mutex.Lock()
	release, ok := p.held[kind+" "+name]
	delete(p.held, kind+" "+name)
	p.mutex.Unlock()
	if !ok {
		return errors.New("not held: " + kind + " " + name)
	}
	return release()
}

// resolve returns the quoted addresses of a service. The first call starts the watch that etcd's gRPC resolver uses.
func (p *peer) resolve(ctx context.Context, name string) (string, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.resolved[name] == nil {
		manager, err := endpoints.NewManager(p.client, name)
		if err != nil {
			return "", err
		}
		batches, err := manager.NewWatchChannel(ctx)
		if err != nil {
			return "", err
		}
		p.resolved[name] = map[string]string{}
		go func() {
			for updates := range batches {
				p.mutex.Lock()
				for _, update := range updates {
					delete(p.resolved[name], update.Key)
					if update.Op == endpoints.Add {
						p.resolved[name][update.Key] = update.Endpoint.Addr
					}
				}
				p.mutex.Unlock()
			}
		}()
	}
	addresses := []string{}
	for _, address := range p.resolved[name] {
		addresses = append(addresses, strconv.Quote(address))
	}
	return strings.Join(addresses, ","), nil
}

// contend has many clients acquire a lock in turn, and reports the gap between successive holders in microseconds.
func (p *peer) contend(ctx context.Context, name string, contenders int) (string, error) {
	mutexes := make([]*concurrency.Mutex, contenders)
	for index := range mutexes {
		session, err := concurrency.NewSession(p.client, concurrency.WithTTL(300))
		if err != nil {
			return "", err
		}
		mutexes[index] = concurrency.NewMutex(session, name)
	}
	if err := mutexes[0].Lock(ctx); err != nil {
		return "", err
	}
	// Only the lock holder accesses these variables.
	var released time.Time
	var times []string
	failed := make(chan error, contenders)
	for _, mutex := range mutexes[1:] {
		go func() {
			err := mutex.Lock(ctx)
			times = append(times, strconv.FormatInt(time.Since(released).Microseconds(), 10))
			released = time.Now()
			failed <- errors.Join(err, mutex.Unlock(ctx))
		}()
	}
	for waiting := int64(0); waiting < int64(contenders); {
		found, err := p.client.Get(ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil {
			return "", err
		}
		waiting = found.Count
		time.Sleep(100 * time.Millisecond)
	}
	released = time.Now()
	err := mutexes[0].Unlock(ctx)
	for range mutexes[1:] {
		err = errors.Join(err, <-failed)
	}
	return strings.Join(times, " "), err
}

// add increments a shared counter in its own transaction, as a typical Go client does.
func (p *peer) add(name string) (string, error) {
	var sum string
	_, err := concurrency.NewSTM(p.client, func(memory concurrency.STM) error {
		value, err := strconv.Atoi("0" + memory.Get(name))
		sum = strconv.Itoa(value + 1)
		memory.Put(name, sum)
		return err
	})
	return sum, err
}

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

func twoSessions(client *clientv3.Client) (one, other *concurrency.Session, err error) {
	if one, err = concurrency.NewSession(client, concurrency.WithTTL(30)); err != nil {
		return nil, nil, err
	}
	other, err = concurrency.NewSession(client, concurrency.WithTTL(30))
	return one, other, err
}

// mutex checks that a waiter acquires the lock when the holder's session ends.
func mutex(ctx context.Context, client *clientv3.Client) error {
	holder, waiter, err := twoSessions(client)
	if err != nil {
		return err
	}
	defer waiter.Close()
	held, wanted := concurrency.NewMutex(holder, "go/mutex"), concurrency.NewMutex(waiter, "go/mutex")
	if err := held.Lock(ctx); err != nil {
		return err
	}
	if err := wanted.TryLock(ctx); !errors.Is(err, concurrency.ErrLocked) {
		return fmt.Errorf("a lock that is held was tried: %v", err)
	}
	guarded, err := client.Txn(ctx).If(held.IsOwner()).Then(clientv3.OpPut("go/guarded", "by its owner")).Commit()
	if err := first(err, expect("the owner writes", guarded != nil && guarded.Succeeded, true)); err != nil {
		return err
	}
	locked := make(chan error, 1)
	go func() { locked <- wanted.Lock(ctx) }()
	if err := first(waitForKeys(ctx, client, "go/mutex/", 2), holder.Close(), <-locked); err != nil {
		return err
	}
	late, err := client.Txn(ctx).If(held.IsOwner()).Then(clientv3.OpPut("go/guarded", "late")).Commit()
	return first(err, expect("the former owner writes", late != nil && late.Succeeded, false), wanted.Unlock(ctx))
}

// election checks that an observer sees every leader and proclaimed value, across a resignation and a closed session.
func election(ctx context.Context, client *clientv3.Client) error {
	one, other, err := twoSessions(client)
	if err != nil {
		return err
	}
	defer one.Close()
	former, next := concurrency.NewElection(one, "go/election"), concurrency.NewElection(other, "go/election")
	if _, err := former.Leader(ctx); !errors.Is(err, concurrency.ErrElectionNoLeader) {
		return fmt.Errorf("a leader before the election: %v", err)
	}
	observed := concurrency.NewElection(one, "go/election").Observe(ctx)
	sees := func(expected string) error {
		leader, ok := <-observed
		if !ok {
			return errors.New("the observer's channel ended before " + expected)
		}
		return expect("the leader", string(leader.Kvs[0].Value), expected)
	}
	if err := first(former.Campaign(ctx, "one"), sees("one"), former.Proclaim(ctx, "one again"), sees("one again")); err != nil {
		return err
	}
	elected := make(chan error, 1)
	go func() { elected <- next.Campaign(ctx, "other") }()
	if err := first(waitForKeys(ctx, client, "go/election/", 2), former.Resign(ctx), <-elected, sees("other")); err != nil {
		return err
	}
	if err := former.Proclaim(ctx, "late"); !errors.Is(err, concurrency.ErrElectionNotLeader) {
		return fmt.Errorf("one that has resigned proclaims: %v", err)
	}
	go func() { elected <- former.Campaign(ctx, "one returns") }()
	return first(waitForKeys(ctx, client, "go/election/", 2), other.Close(), <-elected, sees("one returns"))
}

// transactionalMemory runs concurrent transfers at each isolation level and checks that the total balance is unchanged.
func transactionalMemory(ctx context.Context, client *clientv3.Client) error {
	const accounts, transfers, balance = 5, 40, 100
	account := func(index int) string { return fmt.Sprintf("go/account/%d", index%accounts) }
	for index := range accounts {
		if _, err := client.Put(ctx, account(index), strconv.Itoa(balance)); err != nil {
			return err
		}
	}
	ended := make(chan error, transfers)
	for index := range transfers {
		isolation := concurrency.SerializableSnapshot
		if index%2 == 1 {
			isolation = concurrency.Serializable
		}
		transfer := func(memory concurrency.STM) error {
			from, to := account(index), account(index+1+index%(accounts-1))
			fromBalance, err := strconv.Atoi(memory.Get(from))
			if err != nil {
				return err
			}
			toBalance, err := strconv.Atoi(memory.Get(to))
			memory.Put(from, strconv.Itoa(fromBalance-index))
			memory.Put(to, strconv.Itoa(toBalance+index))
			return err
		}
		go func() {
			options := []concurrency.STMOption{concurrency.WithAbortContext(ctx), concurrency.WithIsolation(isolation)}
			_, err := concurrency.NewSTM(client, transfer, options...)
			// A later read may reach a member that lags behind the first read's revision. The STM package does not retry this.
			for errors.Is(err, rpctypes.ErrFutureRev) {
				_, err = concurrency.NewSTM(client, transfer, options...)
			}
			ended <- err
		}()
	}
	for range transfers {
		if err := <-ended; err != nil {
			return err
		}
	}
	found, err := client.Get(ctx, "go/account/", clientv3.WithPrefix())
	if err != nil {
		return err
	}
	sum := 0
	for _, kv := range found.Kvs {
		money, err := strconv.Atoi(string(kv.Value))
		if err != nil {
			return err
		}
		sum += money
	}
	return expect("the money", sum, accounts*balance)
}

// waitForKeys waits until a prefix has the given number of keys.
func waitForKeys(ctx context.Context, client *clientv3.Client, prefix string, count int64) error {
	found, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil || found.Count == count {
		return err
	}
	changes := client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(found.Header.Revision+1))
	for range changes {
		found, err := client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		if err != nil || found.Count == count {
			return err
		}
	}
	return fmt.Errorf("%s never had %d keys: %w", prefix, count, ctx.Err())
}

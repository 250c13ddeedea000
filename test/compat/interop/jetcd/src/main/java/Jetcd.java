import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Election;
import io.etcd.jetcd.KeyValue;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.election.CampaignResponse;
import io.etcd.jetcd.election.LeaderKey;
import io.etcd.jetcd.election.LeaderResponse;
import io.etcd.jetcd.election.NotLeaderException;
import io.etcd.jetcd.kv.TxnResponse;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import io.etcd.jetcd.op.Cmp;
import io.etcd.jetcd.op.CmpTarget;
import io.etcd.jetcd.op.Op;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.CloseableClient;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.watch.WatchResponse;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/**
 * Tests a cluster with jetcd. Usage: {@code java Jetcd ENDPOINTS} (comma-separated). Prints one JSON object per case.
 * The cases are described in ../README.md.
 */
public final class Jetcd {
  private static final long PATIENCE_SECONDS = 60;
  private static final long TTL_SECONDS = 30;

  private interface Case {
    void run() throws Exception;
  }

  private final Client client;

  private Jetcd(String[] endpoints) {
    client = Client.builder().endpoints(endpoints).build();
  }

  public static void main(String[] args) {
    Jetcd jetcd = new Jetcd(Stream.of(args[0].split(",")).map(host -> "http://" + host).toArray(String[]::new));
    run("keys and transactions", jetcd::keys);
    run("watch", jetcd::watch);
    run("leases", jetcd::leases);
    run("lock", jetcd::lock);
    run("election", jetcd::election);
    System.exit(0);
  }

  private static void run(String name, Case toRun) {
    long start = System.nanoTime();
    String fault = "null";
    try {
      toRun.run();
    } catch (Throwable error) {
      fault = quoted(error.toString());
    }
    long milliseconds = TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - start);
    System.out.printf("{\"case\": %s, \"fault\": %s, \"milliseconds\": %d}%n", quoted(name), fault, milliseconds);
  }

  private void keys() throws Exception {
    ByteSequence key = bytes("jetcd/key");
    done(client.getKVClient().put(key, bytes("one")));
    Cmp isOne = new Cmp(key, Cmp.Op.EQUAL, CmpTarget.value(bytes("one")));
    Op put = Op.put(key, bytes("two"), PutOption.DEFAULT);
    Op get = Op.get(key, GetOption.DEFAULT);
    TxnResponse first = done(client.getKVClient().txn().If(isOne).Then(put).Else(get).commit());
    check(first.isSucceeded(), "the transaction holds");
    TxnResponse second = done(client.getKVClient().txn().If(isOne).Then(put).Else(get).commit());
    check(!second.isSucceeded(), "the transaction holds no longer");
    equal(text(second.getGetResponses().get(0).getKvs().get(0).getValue()), "two");
    List<KeyValue> found =
        done(client.getKVClient().get(bytes("jetcd/"), GetOption.builder().isPrefix(true).build())).getKvs();
    equal(found.size(), 1);
    equal(done(client.getKVClient().delete(key)).getDeleted(), 1L);
  }

  private void watch() throws Exception {
    BlockingQueue<WatchResponse> responses = new LinkedBlockingQueue<>();
    ByteSequence prefix = bytes("jetcd/watched/");
    long revision = done(client.getKVClient().put(bytes("jetcd/watched/1"), bytes("1"))).getHeader().getRevision();
    WatchOption options = WatchOption.builder().isPrefix(true).withRevision(revision).withPrevKV(true).build();
    try (Watch.Watcher watcher = client.getWatchClient().watch(prefix, options, responses::add)) {
      equal(text(next(responses).getEvents().get(0).getKeyValue().getValue()), "1");
      done(client.getKVClient().put(bytes("jetcd/watched/1"), bytes("2")));
      equal(text(next(responses).getEvents().get(0).getPrevKV().getValue()), "1");
    }
  }

  private void leases() throws Exception {
    long lease = grant();
    BlockingQueue<LeaseKeepAliveResponse> kept = new LinkedBlockingQueue<>();
    try (CloseableClient keepAlive = client.getLeaseClient().keepAlive(lease, Observers.observer(kept::add))) {
      equal(next(kept).getTTL(), TTL_SECONDS);
    }
    ByteSequence key = bytes("jetcd/leased");
    done(client.getKVClient().put(key, bytes("v"), PutOption.builder().withLeaseId(lease).build()));
    done(client.getLeaseClient().revoke(lease));
    equal(done(client.getKVClient().get(key)).getCount(), 0L);
  }

  /** A waiter acquires the lock when the holder unlocks it or loses its lease. */
  private void lock() throws Exception {
    ByteSequence name = bytes("jetcd/lock");
    long[] leases = {grant(), grant(), grant()};
    ByteSequence held = done(client.getLockClient().lock(name, leases[0])).getKey();
    equal(text(held), "jetcd/lock/" + Long.toHexString(leases[0]));
    CompletableFuture<ByteSequence> second = client.getLockClient().lock(name, leases[1]).thenApply(r -> r.getKey());
    untilKeys(name, 2);
    CompletableFuture<ByteSequence> third = client.getLockClient().lock(name, leases[2]).thenApply(r -> r.getKey());
    untilKeys(name, 3);
    check(!second.isDone() && !third.isDone(), "the others wait");
    done(client.getLockClient().unlock(held));
    done(second);
    check(!third.isDone(), "the third one waits on");
    done(client.getLeaseClient().revoke(leases[1]));
    done(client.getLockClient().unlock(done(third)));
  }

  /** An observer sees every leader and every proclaimed value. */
  private void election() throws Exception {
    ByteSequence name = bytes("jetcd/election");
    Election elections = client.getElectionClient();
    BlockingQueue<String> seen = new LinkedBlockingQueue<>();
    long one = grant();
    LeaderKey leader = done(elections.campaign(name, one, bytes("one"))).getLeader();
    equal(leader.getLease(), one);
    elections.observe(
        name,
        new Election.Listener() {
          @Override
          public void onNext(LeaderResponse response) {
            seen.add(text(response.getKv().getValue()));
          }

          @Override
          public void onError(Throwable error) {
            seen.add(error.toString());
          }

          @Override
          public void onCompleted() {
            seen.add("the end");
          }
        });
    equal(next(seen), "one");
    done(elections.proclaim(leader, bytes("one again")));
    equal(next(seen), "one again");
    equal(text(done(elections.leader(name)).getKv().getValue()), "one again");
    CompletableFuture<CampaignResponse> other = elections.campaign(name, grant(), bytes("other"));
    untilKeys(name, 2);
    check(!other.isDone(), "the other one waits");
    done(elections.resign(leader));
    LeaderKey next = done(other).getLeader();
    equal(next(seen), "other");
    try {
      done(elections.proclaim(leader, bytes("late")));
      throw new AssertionError("one that has resigned proclaims");
    } catch (ExecutionException error) {
      check(error.getCause() instanceof NotLeaderException, "it is told, found " + error.getCause());
    }
    done(elections.resign(next));
  }

  private long grant() throws Exception {
    return done(client.getLeaseClient().grant(TTL_SECONDS)).getID();
  }

  private void untilKeys(ByteSequence prefix, long count) throws Exception {
    long deadline = System.nanoTime() + TimeUnit.SECONDS.toNanos(PATIENCE_SECONDS);
    GetOption all = GetOption.builder().isPrefix(true).withCountOnly(true).build();
    while (done(client.getKVClient().get(prefix, all)).getCount() != count) {
      check(System.nanoTime() < deadline, text(prefix) + " has " + count + " keys");
      Thread.sleep(20);
    }
  }

  private static <T> T done(CompletableFuture<T> future) throws Exception {
    return future.get(PATIENCE_SECONDS, TimeUnit.SECONDS);
  }

  private static <T> T next(BlockingQueue<T> queue) throws InterruptedException {
    T next = queue.poll(PATIENCE_SECONDS, TimeUnit.SECONDS);
    check(next != null, "something comes");
    return next;
  }

  private static void equal(Object found, Object expected) {
    check(expected.equals(found), expected + ", found " + found);
  }

  private static void check(boolean holds, String what) {
    if (!holds) throw new AssertionError("expected: " + what);
  }

  private static ByteSequence bytes(String text) {
    return ByteSequence.from(text, StandardCharsets.UTF_8);
  }

  private static String text(ByteSequence bytes) {
    return bytes.toString(StandardCharsets.UTF_8);
  }

  private static String quoted(String text) {
    return "\"" + text.replace("\\", "\\\\").replace("\"", "\\\"").replace("\n", " ").replace("\t", " ") + "\"";
  }
}

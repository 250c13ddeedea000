import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.election.LeaderKey;
import io.etcd.jetcd.support.Observers;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;

/**
 * Runs jetcd Lock and Election commands for the mixed-client tests. Reads {@code ID COMMAND NAME ARGUMENTS...} lines from
 * stdin and prints {@code ID ok TEXT} or {@code ID error TEXT} when a command finishes. Commands run concurrently.
 */
public final class Neighbour {
  private interface Release {
    void run() throws Exception;
  }

  private final Client client;
  private final Map<String, Release> held = new ConcurrentHashMap<>();

  private Neighbour(String[] endpoints) {
    client = Client.builder().endpoints(endpoints).build();
  }

  public static void main(String[] args) throws Exception {
    Neighbour own =
        new Neighbour(Stream.of(args[0].split(",")).map(host -> "http://" + host).toArray(String[]::new));
    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      String[] fields = line.split(" ");
      new Thread(() -> own.answer(fields)).start();
    }
    System.exit(0);
  }

  private void answer(String[] fields) {
    String text;
    try {
      run(fields[1], fields[2], fields.length > 3 ? fields[3] : "");
      text = " ok ";
    } catch (Throwable error) {
      text = " error " + error.toString().replace('\n', ' ');
    }
    System.out.println(fields[0] + text);
  }

  private void run(String command, String name, String argument) throws Exception {
    ByteSequence bytes = ByteSequence.from(name, StandardCharsets.UTF_8);
    switch (command) {
      case "lock" -> {
        ByteSequence key = client.getLockClient().lock(bytes, grant()).get().getKey();
        held.put("lock " + name, () -> client.getLockClient().unlock(key).get());
      }
      case "campaign" -> {
        ByteSequence value = ByteSequence.from(argument, StandardCharsets.UTF_8);
        LeaderKey leader = client.getElectionClient().campaign(bytes, grant(), value).get().getLeader();
        held.put("campaign " + name, () -> client.getElectionClient().resign(leader).get());
      }
      case "release" -> held.remove(argument + " " + name).run();
      default -> throw new IllegalArgumentException("no such command: " + command);
    }
  }

  private long grant() throws Exception {
    long lease = client.getLeaseClient().grant(30).get().getID();
    client.getLeaseClient().keepAlive(lease, Observers.observer(ignored -> {}));
    return lease;
  }
}

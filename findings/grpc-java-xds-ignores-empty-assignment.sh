#!/usr/bin/env bash
# grpc-java: an xDS client keeps calling its endpoints after it has accepted an assignment without any.
#
# Package:   io.grpc:grpc-xds 1.85.1 (Maven Central), OpenJDK 17
# Behaviour: an empty ClusterLoadAssignment is acknowledged, but reaches the load balancer as a name resolution error, which leaves ready
#            connections in use. A control plane therefore cannot drain the last endpoint of a cluster. grpc-go 1.85.0, grpcio 1.86.1
#            and grpc-js-xds 1.14.1 fail calls with UNAVAILABLE.
# Expected:  UNAVAILABLE after the empty assignment.
# Seen:      one endpoint: OK
#            no endpoint: OK
#            only 127.0.0.1:0: UNAVAILABLE
# Remedy:    send an endpoint that refuses connections instead of none.
#
# Ends with status 0 while this is so, with 1 once grpc-java does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat >pom.xml <<'XML'
<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>demo</groupId><artifactId>demo</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>io.grpc</groupId><artifactId>grpc-xds</artifactId><version>1.85.1</version></dependency>
  </dependencies>
</project>
XML
mvn --quiet --batch-mode org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory=lib >&2
cat >Main.java <<'JAVA'
import com.google.protobuf.*;
import com.google.protobuf.util.JsonFormat;
import io.grpc.*;
import io.grpc.health.v1.*;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.services.HealthStatusManager;
import io.grpc.stub.StreamObserver;
import io.grpc.xds.shaded.io.envoyproxy.envoy.config.cluster.v3.Cluster;
import io.grpc.xds.shaded.io.envoyproxy.envoy.config.endpoint.v3.ClusterLoadAssignment;
import io.grpc.xds.shaded.io.envoyproxy.envoy.config.listener.v3.Listener;
import io.grpc.xds.shaded.io.envoyproxy.envoy.extensions.filters.http.router.v3.Router;
import io.grpc.xds.shaded.io.envoyproxy.envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager;
import io.grpc.xds.shaded.io.envoyproxy.envoy.service.discovery.v3.*;
import java.net.InetSocketAddress;
import java.util.List;
import java.util.concurrent.*;

/** One server is both the xDS server and the backend. */
public class Main extends AggregatedDiscoveryServiceGrpc.AggregatedDiscoveryServiceImplBase {
  static final String ENVOY = "type.googleapis.com/envoy.";
  static final String ENDPOINTS = ENVOY + "config.endpoint.v3.ClusterLoadAssignment";
  static final JsonFormat.Parser PARSER = JsonFormat.parser().usingTypeRegistry(TypeRegistry.newBuilder().add(List.of(
      Listener.getDescriptor(), Cluster.getDescriptor(), ClusterLoadAssignment.getDescriptor(),
      HttpConnectionManager.getDescriptor(), Router.getDescriptor())).build());
  static final BlockingQueue<DiscoveryRequest> requests = new LinkedBlockingQueue<>();
  static volatile StreamObserver<DiscoveryResponse> responses;
  static int version;

  public StreamObserver<DiscoveryRequest> streamAggregatedResources(StreamObserver<DiscoveryResponse> observer) {
    responses = observer;
    return new StreamObserver<>() {
      public void onNext(DiscoveryRequest request) { requests.add(request); }
      public void onError(Throwable error) {}
      public void onCompleted() {}
    };
  }

  static void awaitRequest(String type, String acknowledged) throws Exception {
    for (DiscoveryRequest request; ; ) {
      request = requests.poll(30, TimeUnit.SECONDS);
      if (request.hasErrorDetail()) throw new Exception(request.getErrorDetail().getMessage());
      if (request.getTypeUrl().equals(type) && request.getVersionInfo().equals(acknowledged)) return;
    }
  }

  static void send(String type, String fields) throws Exception {
    var response = DiscoveryResponse.newBuilder().setTypeUrl(type).setVersionInfo("" + ++version).setNonce("" + version);
    PARSER.merge("{resources: [{'@type': '%s', %s}]}".formatted(type, fields), response);
    responses.onNext(response.build());
  }

  static String endpointAt(int port) {
    return """
        cluster_name: 'demo', endpoints: [{locality: {}, load_balancing_weight: 1,
          lb_endpoints: [{endpoint: {address: {socket_address: {address: '127.0.0.1', port_value: %d}}}}]}]""".formatted(port);
  }

  /** Sends an assignment, and reports the status of a call that starts three seconds after the client has acknowledged it. */
  static void assign(Channel channel, String title, String fields) throws Exception {
    send(ENDPOINTS, fields);
    awaitRequest(ENDPOINTS, "" + version);
    Thread.sleep(3000);
    try {
      HealthGrpc.newBlockingStub(channel).withDeadlineAfter(20, TimeUnit.SECONDS).check(HealthCheckRequest.getDefaultInstance());
      System.out.println(title + ": OK");
    } catch (StatusRuntimeException error) {
      System.out.println(title + ": " + error.getStatus().getCode());
    }
  }

  public static void main(String[] args) throws Exception {
    Thread.setDefaultUncaughtExceptionHandler((thread, error) -> { error.printStackTrace(); System.exit(1); });
    int port = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
        .addService(new Main()).addService(new HealthStatusManager().getHealthService()).build().start().getPort();
    System.setProperty("io.grpc.xds.bootstrapConfig", """
        {"xds_servers": [{"server_uri": "127.0.0.1:%d", "channel_creds": [{"type": "insecure"}]}], "node": {"id": "demo"}}""".formatted(port));
    var channel = Grpc.newChannelBuilder("xds:///demo", InsecureChannelCredentials.create()).build();
    channel.getState(true);
    awaitRequest(ENVOY + "config.listener.v3.Listener", "");
    send(ENVOY + "config.listener.v3.Listener", """
        name: 'demo', api_listener: {api_listener: {
          '@type': '%1$sextensions.filters.network.http_connection_manager.v3.HttpConnectionManager',
          route_config: {virtual_hosts: [{domains: ['*'], routes: [{match: {prefix: ''}, route: {cluster: 'demo'}}]}]},
          http_filters: [{name: 'router', typed_config: {'@type': '%1$sextensions.filters.http.router.v3.Router'}}]}}""".formatted(ENVOY));
    awaitRequest(ENVOY + "config.cluster.v3.Cluster", "");
    send(ENVOY + "config.cluster.v3.Cluster", "name: 'demo', type: 'EDS', eds_cluster_config: {eds_config: {ads: {}}}");
    awaitRequest(ENDPOINTS, "");
    assign(channel, "one endpoint", endpointAt(port));
    assign(channel, "no endpoint", "cluster_name: 'demo'");
    assign(channel, "only 127.0.0.1:0", endpointAt(0));
    System.exit(0);
  }
}
JAVA
java -cp 'lib/*' Main.java | tee output
diff - output <<'TEXT'
one endpoint: OK
no endpoint: OK
only 127.0.0.1:0: UNAVAILABLE
TEXT

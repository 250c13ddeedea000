#!/usr/bin/env bash
# grpc-java: the "tls" credentials of an xDS bootstrap file silently ignore ca_certificate_file.
#
# Package:   io.grpc:grpc-xds 1.85.1 (Maven Central), OpenJDK 17
# Behaviour: the client accepts the credentials of gRFC A65, but verifies the xDS server with the JVM's trust store alone. It rejects a
#            server of the configured CA, and accepts one of another CA in the trust store. grpc-go 1.85.0 and grpcio 1.86.1 connect to
#            a server of the configured CA.
# Expected:  the opposite of both results.
# Seen:      the server's CA is in the bootstrap file: certificate rejected
#            the server's CA is only in the trust store: connected
# Remedy:    import the CA into the JVM's trust store.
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
for name in server other; do
  openssl req -x509 -newkey rsa:2048 -nodes -days 1 -subj "/CN=$name" -addext subjectAltName=IP:127.0.0.1 \
    -keyout $name.key -out $name.pem 2>/dev/null
done
keytool -importcert -noprompt -file server.pem -keystore trust.p12 -storepass changeit 2>/dev/null
cat >Main.java <<'JAVA'
import io.grpc.*;
import io.grpc.health.v1.*;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import java.io.File;
import java.net.InetSocketAddress;
import java.util.concurrent.TimeUnit;

public class Main {
  public static void main(String[] args) throws Exception {
    // The server has no services, so a client that connects gets UNIMPLEMENTED.
    var credentials = TlsServerCredentials.create(new File("server.pem"), new File("server.key"));
    int port = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0), credentials).build().start().getPort();
    System.setProperty("io.grpc.xds.bootstrapConfig", """
        {"xds_servers": [{"server_uri": "127.0.0.1:%d", "channel_creds": [{"type": "tls", "config": {"ca_certificate_file": "%s"}}]}],
         "node": {"id": "demo"}}""".formatted(port, new File(args[0]).getAbsolutePath()));
    var channel = Grpc.newChannelBuilder("xds:///demo", InsecureChannelCredentials.create()).build();
    try {
      HealthGrpc.newBlockingStub(channel).withDeadlineAfter(20, TimeUnit.SECONDS).check(HealthCheckRequest.getDefaultInstance());
    } catch (StatusRuntimeException error) {
      var text = com.google.common.base.Throwables.getStackTraceAsString(error);
      System.out.println(text.contains("UNIMPLEMENTED") ? "connected" : text.contains("SslHandler") ? "certificate rejected" : text);
    }
    System.exit(0);
  }
}
JAVA
trust=(-Djavax.net.ssl.trustStore=trust.p12 -Djavax.net.ssl.trustStorePassword=changeit)
{
  echo "the server's CA is in the bootstrap file: $(java -cp 'lib/*' Main.java server.pem)"
  echo "the server's CA is only in the trust store: $(java "${trust[@]}" -cp 'lib/*' Main.java other.pem)"
} | tee output
diff - output <<'TEXT'
the server's CA is in the bootstrap file: certificate rejected
the server's CA is only in the trust store: connected
TEXT

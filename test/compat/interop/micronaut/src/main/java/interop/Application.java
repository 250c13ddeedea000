package interop;

import io.micronaut.context.env.Environment;
import io.micronaut.discovery.DiscoveryClient;
import io.micronaut.http.annotation.Controller;
import io.micronaut.http.annotation.Get;
import io.micronaut.runtime.Micronaut;
import io.micronaut.runtime.context.scope.refresh.RefreshEvent;
import io.micronaut.runtime.event.annotation.EventListener;
import java.util.List;
import reactor.core.publisher.Mono;

/** An ordinary Micronaut application that uses Consul. Its endpoints report what it has discovered and loaded. */
@Controller
public class Application {
  private final DiscoveryClient discovery;
  private final Environment environment;
  private volatile String replaced = "{}";

  Application(DiscoveryClient discovery, Environment environment) {
    this.discovery = discovery;
    this.environment = environment;
  }

  @Get("/instances/{service}")
  Mono<List<String>> instances(String service) {
    return Mono.from(discovery.getInstances(service))
        .map(instances -> instances.stream().map(one -> one.getHost() + ":" + one.getPort()).toList());
  }

  @Get("/properties/{name}")
  String property(String name) {
    return environment.getProperty(name, String.class, "unset");
  }

  @EventListener
  void onRefresh(RefreshEvent event) {
    replaced = event.getSource().toString();
  }

  /** The previous values of the properties that the last refresh changed. */
  @Get("/replaced")
  String replaced() {
    return replaced;
  }

  public static void main(String[] args) {
    Micronaut.run(Application.class, args);
  }
}

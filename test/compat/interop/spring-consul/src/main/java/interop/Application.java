package interop;

import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** An ordinary Spring Cloud Consul application. Its endpoints report what it has discovered and loaded. */
@SpringBootApplication
@RestController
public class Application {
  private final DiscoveryClient discovery;
  private final Environment environment;

  Application(DiscoveryClient discovery, Environment environment) {
    this.discovery = discovery;
    this.environment = environment;
  }

  @GetMapping("/instances/{service}")
  List<String> instances(@PathVariable String service) {
    return discovery.getInstances(service).stream().map(one -> one.getHost() + ":" + one.getPort()).toList();
  }

  @GetMapping("/properties/{name}")
  String property(@PathVariable String name) {
    return environment.getProperty(name, "unset");
  }

  public static void main(String[] args) {
    SpringApplication.run(Application.class, args);
  }
}

package shop;

import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RestController;

/** A service of Spring Cloud Alibaba. Nothing in it is specific to Catena: see docs/nacos.md. */
@SpringBootApplication
@RestController
public class Shop {
  private final Environment settings;
  private final DiscoveryClient discovery;

  Shop(Environment settings, DiscoveryClient discovery) {
    this.settings = settings;
    this.discovery = discovery;
  }

  /** Follows the document shop.yaml. */
  @GetMapping("/shop/greeting")
  String greeting() {
    return settings.getProperty("greeting", "hello");
  }

  /** Finds any service in the registry, such as Catena's own service `user`. */
  @GetMapping("/shop/instances/{service}")
  List<String> instances(@PathVariable String service) {
    return discovery.getInstances(service).stream().map(it -> it.getHost() + ":" + it.getPort()).toList();
  }

  public static void main(String[] args) {
    SpringApplication.run(Shop.class, args);
  }
}

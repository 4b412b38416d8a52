package shop;

import java.util.List;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.discovery.DiscoveryClient;
import org.springframework.cloud.client.loadbalancer.LoadBalancerInterceptor;
import org.springframework.core.env.Environment;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.RequestHeader;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;

/** A service of Spring Cloud Alibaba. It uses no library of Catena: see docs/services/nacos.md. */
@SpringBootApplication
@RestController
public class Shop {
  record User(String name) {}

  record UserResponse(User data) {}

  private final Environment settings;
  private final DiscoveryClient discovery;
  private final RestClient gateway;
  private final RestClient shops;

  Shop(Environment settings, DiscoveryClient discovery, LoadBalancerInterceptor balancer) {
    this.settings = settings;
    this.discovery = discovery;
    this.gateway = RestClient.create(settings.getRequiredProperty("gateway.url"));
    this.shops = RestClient.builder().baseUrl("http://shop").requestInterceptor(balancer).build();
  }

  /** Follows the document shop.yaml. */
  @GetMapping("/shop/greeting")
  String greeting() {
    return settings.getProperty("greeting", "hello");
  }

  /** Calls Catena's user service through its REST routes, with the caller's token. */
  @GetMapping("/shop/hello/{id}")
  String hello(@PathVariable long id, @RequestHeader(required = false) String authorization) {
    var request = gateway.get().uri("/users/{id}", id);
    if (authorization != null) {
      request.header("authorization", authorization);
    }
    return greeting() + ", " + request.retrieve().body(UserResponse.class).data().name();
  }

  /** Calls any instance of this service by its name, with Spring's load balancer. */
  @GetMapping("/shop/any-greeting")
  String anyGreeting() {
    return shops.get().uri("/shop/greeting").retrieve().body(String.class);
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

package demo;

import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/** A provider or a consumer of Dubbo: {@code Greeting provider|consumer REGISTRY_URL}. The consumer prints each response. */
public class Greeting {
  public static void main(String[] args) throws Exception {
    ApplicationConfig application = new ApplicationConfig(args[0]);
    application.setQosEnable(false);
    DubboBootstrap dubbo = DubboBootstrap.getInstance().application(application).registry(new RegistryConfig(args[1]));
    if (args[0].equals("provider")) {
      ServiceConfig<Greeter> service = new ServiceConfig<>();
      service.setInterface(Greeter.class);
      service.setRef(name -> "hello " + name + " from " + ProcessHandle.current().pid());
      dubbo.protocol(new ProtocolConfig("dubbo", -1)).service(service).start().await();
      return;
    }
    ReferenceConfig<Greeter> reference = new ReferenceConfig<>();
    reference.setInterface(Greeter.class);
    reference.setCheck(false);
    // A repeated call would hide a failure. The time limit is for a busy machine.
    reference.setRetries(0);
    reference.setTimeout(60_000);
    dubbo.reference(reference).start();
    while (true) {
      try {
        System.out.println(reference.get().greet("ann"));
      } catch (RuntimeException error) {
        System.out.println("failed: " + error);
      }
      Thread.sleep(500);
    }
  }
}

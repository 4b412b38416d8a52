import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.AbstractListener;
import com.alibaba.nacos.api.naming.NamingService;
import com.alibaba.nacos.api.naming.pojo.Instance;
import com.sun.net.httpserver.HttpServer;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.net.Proxy;
import java.net.URI;
import java.util.Properties;

/** A service with Nacos' client for Java, version 2 or 3. tests/services/nacos/program.rs describes its arguments and commands. */
public class NacosClient {
  private static ConfigService config;
  private static NamingService naming;
  private static int port;

  static synchronized void say(String before, Object result) {
    System.out.print("\n> " + before + (result == null ? "" : result) + "\n");
    System.out.flush();
  }

  public static void main(String[] args) throws Exception {
    for (String name : new String[] {"JM.SNAPSHOT.PATH", "JM.LOG.PATH", "user.home"}) {
      System.setProperty(name, args[4]);
    }
    Properties properties = new Properties();
    properties.put("serverAddr", args[0]);
    properties.put("namespace", args[1]);
    properties.put("username", args[2]);
    properties.put("password", args[3]);
    config = NacosFactory.createConfigService(properties);
    naming = NacosFactory.createNamingService(properties);

    HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", exchange -> {
      exchange.sendResponseHeaders(200, 4);
      exchange.getResponseBody().write("java".getBytes());
      exchange.close();
    });
    server.start();
    port = server.getAddress().getPort();

    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      try {
        say("", execute(line.split(" ", 4)));
      } catch (Exception error) {
        say("error: ", error.toString().replace('\n', ' '));
      }
    }
    System.exit(0);
  }

  static Object execute(String[] words) throws Exception {
    String group = words[1];
    String name = words.length > 2 ? words[2] : "";
    switch (words[0]) {
      case "get":
        return config.getConfig(name, group, 10_000);
      case "publish":
        return config.publishConfig(name, group, words[3]);
      case "cas":
        String[] digestAndContent = words[3].split(" ", 2);
        return config.publishConfigCas(name, group, digestAndContent[1], digestAndContent[0]);
      case "remove":
        return config.removeConfig(name, group);
      case "watch":
        config.addListener(name, group, new AbstractListener() {
          @Override
          public void receiveConfigInfo(String content) {
            say("changed ", content);
          }
        });
        return true;
      case "register":
        naming.registerInstance(name, group, "127.0.0.1", port);
        return true;
      case "deregister":
        naming.deregisterInstance(name, group, "127.0.0.1", port);
        return true;
      case "count":
        return naming.selectInstances(name, group, true).size();
      case "services":
        return String.join(",", naming.getServicesOfServer(1, Integer.MAX_VALUE, group).getData());
      case "call":
        Instance instance = naming.selectOneHealthyInstance(name, group);
        URI uri = URI.create("http://" + instance.toInetAddr() + "/");
        try (var response = uri.toURL().openConnection(Proxy.NO_PROXY).getInputStream()) {
          return new String(response.readAllBytes());
        }
      default:
        throw new IllegalArgumentException(words[0]);
    }
  }
}

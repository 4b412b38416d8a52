import com.alibaba.nacos.api.NacosFactory;
import com.alibaba.nacos.api.config.ConfigService;
import com.alibaba.nacos.api.config.listener.Listener;
import com.alibaba.nacos.api.naming.NamingService;
import com.alibaba.nacos.api.naming.pojo.Instance;
import com.alibaba.nacos.client.config.http.ServerHttpAgent;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Executor;

/**
 * Uses configuration and naming with Nacos' client for Java: {@code NacosConfig ADDRESS NAMESPACE DIRECTORY}.
 *
 * <p>tests/services/registry/config/nacos_clients.rs describes the commands that it reads. The client has no methods for conditional and beta
 * publications, so its HTTP agent sends them.
 */
public class NacosConfig {
  private static final long TIMEOUT_MS = 5000;

  static synchronized void say(String before, Object result) {
    Object json = result instanceof String text ? '"' + text.replace("\\", "\\\\").replace("\"", "\\\"") + '"' : result;
    System.out.print("\n> " + before + json + "\n");
    System.out.flush();
  }

  public static void main(String[] args) throws Exception {
    System.setProperty("JM.SNAPSHOT.PATH", args[2]);
    System.setProperty("JM.LOG.PATH", args[2]);
    System.setProperty("user.home", args[2]);
    Properties properties = new Properties();
    properties.put("serverAddr", args[0]);
    properties.put("namespace", args[1]);
    ConfigService service = NacosFactory.createConfigService(properties);
    ServerHttpAgent agent = new ServerHttpAgent(properties);
    agent.start();
    NamingService naming = NacosFactory.createNamingService(properties);

    BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      String[] words = line.split(" ", 4);
      String group = words[1];
      String dataId = words[2];
      switch (words[0]) {
        case "get" -> say("", service.getConfig(dataId, group, TIMEOUT_MS));
        case "publish" -> say("", service.publishConfig(dataId, group, words[3]));
        case "casMd5", "betaIps" -> {
          String[] valueAndContent = words[3].split(" ", 2);
          Map<String, String> params = new HashMap<>();
          params.put("dataId", dataId);
          params.put("group", group);
          params.put("tenant", args[1]);
          params.put("content", valueAndContent[1]);
          Map<String, String> headers = Map.of(words[0], valueAndContent[0]);
          say("", agent.httpPost("/v1/cs/configs", headers, params, "UTF-8", TIMEOUT_MS).ok());
        }
        case "remove" -> say("", service.removeConfig(dataId, group));
        case "watch" -> {
          service.addListener(dataId, group, new Listener() {
            @Override
            public Executor getExecutor() {
              return null;
            }

            @Override
            public void receiveConfigInfo(String content) {
              say("changed ", content);
            }
          });
          say("", "watching");
        }
        case "register" -> {
          Instance instance = new Instance();
          instance.setIp("127.0.0.1");
          instance.setPort(Integer.parseInt(words[3]));
          instance.addMetadata("version", "2");
          naming.registerInstance(words[2], group, instance);
          say("", true);
        }
        case "deregister" -> {
          naming.deregisterInstance(words[2], group, "127.0.0.1", Integer.parseInt(words[3]));
          say("", true);
        }
        case "count" -> say("", naming.selectInstances(words[2], group, true).size());
        default -> throw new IllegalArgumentException(line);
      }
    }
    System.exit(0);
  }
}

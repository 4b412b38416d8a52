import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Executors;
import java.util.concurrent.ThreadLocalRandom;

/** The second service of the chain, for OpenTelemetry's Java agent. Usage: Stock PORT FAULT_FILE URL... */
public final class Stock {
    private static final HttpClient CLIENT = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();

    private Stock() {}

    public static void main(String[] args) throws IOException {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])), 128);
        List<String> urls = List.of(args).subList(2, args.length);
        server.createContext("/healthz", exchange -> answer(exchange, 200));
        server.createContext("/stock", exchange -> answer(exchange, succeeds(Path.of(args[1]), urls) ? 200 : 500));
        server.setExecutor(Executors.newCachedThreadPool());
        server.start();
    }

    private static boolean succeeds(Path faultFile, List<String> urls) {
        ThreadLocalRandom random = ThreadLocalRandom.current();
        try {
            String[] fault = Files.readString(faultFile).split(" ");
            Thread.sleep((long) (Double.parseDouble(fault[1]) * 1000));
            if (random.nextDouble() < Double.parseDouble(fault[0])) {
                return false;
            }
            URI url = URI.create(urls.get(random.nextInt(urls.size())));
            HttpRequest request = HttpRequest.newBuilder(url).timeout(Duration.ofSeconds(2)).build();
            return CLIENT.send(request, HttpResponse.BodyHandlers.discarding()).statusCode() == 200;
        } catch (IOException | InterruptedException error) {
            return false;
        }
    }

    private static void answer(HttpExchange exchange, int status) throws IOException {
        try (exchange) {
            exchange.sendResponseHeaders(status, -1);
        }
    }
}

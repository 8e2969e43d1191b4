package breakerd.caller;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.security.Security;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** The caller of the suite for HTTP adapters, whose commands tests/adapters/callers.py describes. Its argument is the client. */
public final class Main {
  private static final Map<String, Sender> SENDERS = new ConcurrentHashMap<>();

  private Main() {}

  public static void main(String[] arguments) {
    // The suite changes the addresses of a name.
    Security.setProperty("networkaddress.cache.ttl", "0");
    ExecutorService threads = Executors.newCachedThreadPool();
    new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8)).lines().forEach(line -> threads.execute(() -> {
      String[] words = line.split(" ");
      try {
        System.out.println(words[0] + " " + execute(arguments[0], words));
      } catch (Exception | LinkageError error) {
        error.printStackTrace();
        System.exit(1);
      }
    }));
    System.exit(0);
  }

  private static String execute(String kind, String[] words) throws Exception {
    Map<String, String> options = Stream.of(words).skip(2).map(word -> word.split("=", 2))
        .collect(Collectors.toMap(pair -> pair[0], pair -> pair[1]));
    if (words[1].equals("send")) {
      return SENDERS.get(options.get("client")).call(options);
    } else if (words[1].equals("close")) {
      SENDERS.remove(options.get("client")).finish();
    } else if (kind.equals("okhttp") ? options.containsKey("pool") : options.get("http2").equals("1")) {
      return "unsupported";
    } else {
      SENDERS.put(words[0], kind.equals("okhttp") ? new OkHttpSender(options) : new ApacheSender(options));
    }
    return "ok";
  }
}

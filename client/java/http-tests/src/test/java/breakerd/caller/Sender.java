package breakerd.caller;

import breakerd.BreakerClient;
import breakerd.RejectedException;
import java.io.Closeable;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import okhttp3.tls.Certificates;
import okhttp3.tls.HandshakeCertificates;

/** One HTTP client of the suite, with its breakerd client. */
abstract class Sender {
  static final int IDLE_MAX = 100;

  final Map<String, String> settings;
  final HandshakeCertificates trust;

  /** Null for the plain client. */
  final BreakerClient client;

  final Queue<Closeable> unread = new ConcurrentLinkedQueue<>();

  /** The upload is null for a GET. {@code started} gets an action that cancels the call. */
  record Order(String url, Duration timeout, byte[] upload, boolean isOneShot, Consumer<Runnable> started) {}

  record Reply(int status, InputStream body, Closeable response) {}

  Sender(Map<String, String> settings) throws IOException {
    this.settings = settings;
    String certificate = Files.readString(Path.of(System.getenv("SSL_CERT_FILE")));
    trust = new HandshakeCertificates.Builder().addTrustedCertificate(Certificates.decodeCertificatePem(certificate)).build();
    int workers = Integer.parseInt(settings.getOrDefault("workers", "0"));
    client = is("mode", "plain") ? null : BreakerClient.create(BreakerClient.Options.defaults(), null, workers);
  }

  abstract Reply send(Order order) throws IOException;

  abstract void close() throws IOException;

  boolean is(String setting, String value) {
    return value.equals(settings.get(setting));
  }

  String call(Map<String, String> options) throws Exception {
    byte[] upload = options.containsKey("upload") ? new byte[Integer.parseInt(options.get("upload"))] : null;
    Duration timeout = Duration.ofMillis(Long.parseLong(options.get("timeout")));
    Order order = new Order(options.get("url"), timeout, upload, options.containsKey("source"), cancel -> {
      if (options.containsKey("cancel")) {
        CompletableFuture.delayedExecutor(Long.parseLong(options.get("cancel")), TimeUnit.MILLISECONDS).execute(cancel);
      }
    });
    long pause = Long.parseLong(options.getOrDefault("pause", "0"));
    Callable<String> call = () -> read(send(order), options.getOrDefault("read", "all"), pause);
    try {
      return client != null && options.containsKey("around") ? client.service(options.get("around")).call(call) : call.call();
    } catch (RejectedException error) {
      return "rejected " + error;
    } catch (IOException error) {
      return (error.getCause() instanceof RejectedException ? "rejected " : "failed ") + error.toString().replace('\n', ' ');
    }
  }

  void finish() throws IOException {
    if (client != null) {
      client.flush();
      client.close();
    }
    close();
  }

  private String read(Reply reply, String extent, long pause) throws IOException, InterruptedException {
    if (extent.equals("never")) {
      unread.add(reply.response());
      return "answered " + reply.status() + " 0";
    }
    Closeable response = reply.response();
    try (response) {
      long length = switch (extent) {
        case "all" -> reply.body().transferTo(OutputStream.nullOutputStream());
        case "none" -> 0;
        default -> readEvents(reply.body(), extent.equals("first"), pause);
      };
      return "answered " + reply.status() + " " + length;
    }
  }

  private static long readEvents(InputStream body, boolean stopsAtFirst, long pause) throws IOException, InterruptedException {
    byte[] piece = new byte[1024];
    long length = 0;
    Thread.sleep(pause);
    for (int size = body.read(piece); size >= 0 && !stopsAtFirst; size = body.read(piece)) {
      if (new String(piece, 0, size, StandardCharsets.UTF_8).contains("error")) {
        throw new IOException("an error event");
      }
      Thread.sleep(length == 0 ? pause : 0);
      length += size;
    }
    return length;
  }
}

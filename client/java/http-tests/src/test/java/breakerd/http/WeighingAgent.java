package breakerd.http;

import static breakerd.testing.Conditions.DEADLINE;

import breakerd.BreakerClient;
import breakerd.internal.base.Threads;
import java.io.BufferedReader;
import java.io.Closeable;
import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.channels.Channels;
import java.nio.channels.ServerSocketChannel;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.FutureTask;

/** Allows all calls of its client, and sends the weights of one service. Its lines have spaces for tabs. */
final class WeighingAgent implements Closeable {
  final BreakerClient client;

  private final String service;
  private final SocketChannel channel;
  private final List<String> received = new CopyOnWriteArrayList<>();
  private volatile String weights;

  WeighingAgent(Path socket, String service) throws IOException {
    this.service = service;
    try (ServerSocketChannel server = ServerSocketChannel.open(StandardProtocolFamily.UNIX)) {
      server.bind(UnixDomainSocketAddress.of(socket));
      client = BreakerClient.create(new BreakerClient.Options(socket, DEADLINE, "", ""));
      channel = server.accept();
    }
    send("BRKD\2\200\0\0heartbeat 8");
    Threads.daemon("answers", new FutureTask<>(this::answer)).start();
    Threads.daemon("heartbeats", new FutureTask<Void>(() -> {
      while (true) {
        Thread.sleep(500);
        send("heartbeat 8");
      }
    })).start();
    mark(null);
  }

  /** Replaces the weights with lines of these verbs for one pod, and waits until the client has them. */
  void mark(Pod pod, String... verbs) throws IOException {
    StringBuilder lines = new StringBuilder();
    for (String verb : verbs) {
      lines.append(verb + " " + service + " " + pod.instance() + "\n");
    }
    weights = lines + "weights " + service + " 0 0 0";
    if (!lines("choosing .*").isEmpty()) {
      send(weights);
      client.flush();
    }
  }

  /** Returns the matching lines of all calls so far. */
  List<String> lines(String pattern) {
    client.flush();
    return received.stream().filter(line -> line.matches(pattern)).toList();
  }

  @Override
  public void close() throws IOException {
    client.close();
    channel.close();
  }

  private Void answer() throws IOException {
    BufferedReader lines = new BufferedReader(Channels.newReader(channel, StandardCharsets.ISO_8859_1));
    for (String line = lines.readLine(); line != null; line = lines.readLine()) {
      received.add(line.replace('\t', ' '));
      switch (line.split("\t")[0]) {
        case "acquire" -> send("granted  p" + received.size() + " 1000000  1");
        case "choosing" -> send(weights);
        case "sync" -> send("synced");
        default -> {}
      }
    }
    return null;
  }

  private void send(String line) throws IOException {
    channel.write(StandardCharsets.ISO_8859_1.encode(line.replace(' ', '\t') + "\n"));
  }
}

package breakerd.internal.link;

import breakerd.BreakerClient;
import breakerd.internal.base.Line;
import breakerd.internal.base.Outbox;
import breakerd.internal.base.Threads;
import breakerd.internal.base.Wire;
import java.io.IOException;
import java.net.StandardProtocolFamily;
import java.net.UnixDomainSocketAddress;
import java.nio.ByteBuffer;
import java.nio.channels.SelectionKey;
import java.nio.channels.Selector;
import java.nio.channels.SocketChannel;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/** Keeps a connection to the agent. Only its own thread uses the channel, because an interrupt would close it. */
public final class Connection implements Runnable {
  public static final String NOT_RESPONDING = "the agent does not respond; check it with `breakerctl status`";

  private static final long CHECK_NANOS = TimeUnit.MILLISECONDS.toNanos(250);

  /** Three heartbeats. */
  private static final int SILENT_CHECKS = 6;

  private static final long PAUSE_MIN_NANOS = TimeUnit.MILLISECONDS.toNanos(50);
  private static final long PAUSE_MAX_NANOS = TimeUnit.SECONDS.toNanos(1);

  /** Older outcomes no longer describe the service. */
  private static final long BACKLOG_NANOS = TimeUnit.SECONDS.toNanos(5);

  /** How often the socket had data, and how often it had none. */
  volatile long reads;

  volatile long emptyReads;

  private final BreakerClient.Options options;
  private final Outbox outbox;
  private final Listener listener;
  private final ByteBuffer incoming = ByteBuffer.allocate(65_536);
  private final AtomicBoolean isPollDue = new AtomicBoolean();
  private volatile boolean isClosed;
  private boolean isGreeted;

  /** Receives what the connection learns. */
  public interface Listener {
    void receive(Line line);

    void lose(String problem);

    /** Precedes each pause between two attempts to connect. */
    default void noteBackOff() {}

    boolean hasWaitingCalls();
  }

  public Connection(BreakerClient.Options options, Outbox outbox, Listener listener) {
    this.options = options;
    this.outbox = outbox;
    this.listener = listener;
  }

  public void close() {
    isClosed = true;
    outbox.wake.run();
  }

  /** Makes the thread read the socket. Only one caller wakes it, because that takes a lock which the thread needs too. */
  void poll() {
    if (!isPollDue.getAndSet(true)) {
      outbox.wake.run();
    }
  }

  @Override
  public void run() {
    for (long pause = PAUSE_MIN_NANOS; !isClosed; pause = Math.min(2 * pause, PAUSE_MAX_NANOS)) {
      String problem = "the client is closed";
      isGreeted = false;
      try (SocketChannel channel = connect(); Selector selector = Selector.open()) {
        outbox.wake = selector::wakeup;
        serve(channel, selector);
      } catch (IOException | RuntimeException | OutOfMemoryError error) {
        problem = error instanceof IOException ? String.valueOf(error.getMessage()) : error.toString();
      } finally {
        // Even if this thread dies, no copied rejection may stay in force.
        listener.lose(problem);
      }
      listener.noteBackOff();
      if (outbox.ageNanos() > BACKLOG_NANOS) {
        outbox.take(Outbox.Discard.ALL);
      }
      pause = isGreeted ? PAUSE_MIN_NANOS : pause;
      backOff(ThreadLocalRandom.current().nextLong(pause / 2, pause));
    }
    listener.lose("the client is closed");
  }

  /** Ends early while calls wait, because they leave their queues unguarded until the agent is back. */
  private void backOff(long nanos) {
    long end = System.nanoTime() + nanos;
    do {
      Threads.sleep(Math.min(end - System.nanoTime(), PAUSE_MIN_NANOS));
      // Nobody outside of this class has a reason to interrupt the thread.
      Thread.interrupted();
    } while (end - System.nanoTime() > 0 && !isClosed && !listener.hasWaitingCalls());
  }

  private void serve(SocketChannel channel, Selector selector) throws IOException {
    SelectionKey key = channel.register(selector, SelectionKey.OP_READ);
    ByteBuffer outgoing = ByteBuffer.wrap(Wire.helloIn(options.namespace()));
    String introduction = Wire.line("caller", Wire.text(options.serviceName(), 256));
    incoming.clear();
    long checked = System.nanoTime();
    LagMeter lag = new LagMeter(checked, outbox::reportLag);
    for (int silent = 0; !isClosed; ) {
      if (read(channel)) {
        silent = 0;
        checked = System.nanoTime();
      } else if (System.nanoTime() - checked >= CHECK_NANOS) {
        checked = System.nanoTime();
        if (++silent >= SILENT_CHECKS) {
          throw new IOException(NOT_RESPONDING);
        }
      }
      if (isGreeted && !outgoing.hasRemaining() && outbox.nanosUntilDue() <= 0) {
        String batch = outbox.take(introduction.isEmpty() ? Outbox.Discard.NONE : Outbox.Discard.OUTDATED);
        outgoing = ByteBuffer.wrap((introduction + batch).getBytes(StandardCharsets.UTF_8));
        introduction = "";
      }
      if (outgoing.hasRemaining()) {
        channel.write(outgoing);
      }
      key.interestOps(SelectionKey.OP_READ | (outgoing.hasRemaining() ? SelectionKey.OP_WRITE : 0));
      long untilCheck = checked + CHECK_NANOS - System.nanoTime();
      long wait = lag.limit(isGreeted && !outgoing.hasRemaining() ? Math.min(outbox.nanosUntilDue(), untilCheck) : untilCheck);
      if (wait > 0) {
        selector.select(ready -> {}, 1 + TimeUnit.NANOSECONDS.toMillis(wait));
      }
      lag.noteTurn(System.nanoTime(), wait);
    }
  }

  /** Passes on all complete lines, and returns whether anything has arrived. */
  private boolean read(SocketChannel channel) throws IOException {
    isPollDue.set(false);
    int count = channel.read(incoming);
    if (count < 0 || count == 0 && !incoming.hasRemaining()) {
      throw new IOException("the agent closed the connection");
    } else if (count == 0) {
      emptyReads++;
      return false;
    }
    reads++;
    byte[] bytes = incoming.array();
    int start = 0;
    if (!isGreeted) {
      if (incoming.position() < Wire.HELLO.length()) {
        return true;
      } else if (Wire.refusalIn(bytes) != null) {
        throw new IOException(Wire.refusalIn(bytes));
      }
      start = Wire.HELLO.length();
    }
    for (int end = start; end < incoming.position(); end++) {
      if (bytes[end] == '\n') {
        receive(new Line(new String(bytes, start, end - start, StandardCharsets.UTF_8).split("\t")));
        start = end + 1;
      }
    }
    if (isGreeted) {
      incoming.flip().position(start).compact();
    }
    return true;
  }

  /** The first line is a heartbeat. Nothing is written before it, because an older agent could misread that. */
  private void receive(Line line) throws IOException {
    if (!isGreeted && !(line.text(0).equals("heartbeat") && line.number(1) >= Wire.REVISION_MIN)) {
      throw new IOException(Wire.TOO_OLD);
    }
    isGreeted = true;
    listener.receive(line);
  }

  private SocketChannel connect() throws IOException {
    List<String> failures = new ArrayList<>();
    for (Path path : options.socket() == null ? OperatingSystem.standardPaths() : List.of(options.socket())) {
      SocketChannel channel = SocketChannel.open(StandardProtocolFamily.UNIX);
      try {
        // A Unix socket connects at once, or fails.
        channel.configureBlocking(false);
        channel.connect(UnixDomainSocketAddress.of(path));
        return channel;
      } catch (IOException error) {
        channel.close();
        failures.add(path + " (" + error.getMessage() + ")");
      }
    }
    throw new IOException(String.join(", ", failures) + "; " + OperatingSystem.ADVICE);
  }
}

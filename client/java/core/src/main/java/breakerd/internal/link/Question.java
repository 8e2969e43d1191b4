package breakerd.internal.link;

import breakerd.internal.base.Line;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.function.Consumer;

/** A request to the agent, and the bounded wait for its answer. Without one, the answer is {@link Line#NONE}. */
public final class Question {
  /** The deadline is measured in turns, so that a pause of this process does not count as the agent's silence. */
  private static final int SILENT_TURNS = 10;

  /** How long a call waits behind others while the agent answers them. */
  private static final int TURNS_MAX = 80;

  /** How long a call waits for the connection's thread, which a burst can starve, and a log handler can block. */
  private static final int STALLED_TURNS_MAX = 400;

  public final CompletableFuture<Line> answer = new CompletableFuture<>();

  private final Connection connection;
  private final long turnNanos;
  private final Runnable onSilence;
  private final Consumer<Line> onLateAnswer;
  private int turns;
  private int silent;
  private int stalled;
  private long reads;
  private long emptyReads;

  public Question(Connection connection, long deadlineNanos, Runnable onSilence, Consumer<Line> onLateAnswer) {
    this.connection = connection;
    this.onSilence = onSilence;
    this.onLateAnswer = onLateAnswer;
    turnNanos = deadlineNanos / SILENT_TURNS;
    reads = connection.reads;
    emptyReads = connection.emptyReads;
  }

  public void receive(Line line) {
    if (!answer.complete(line)) {
      onLateAnswer.accept(line);
    }
  }

  public Line await() {
    // An interrupted thread must not get past a rejection, and the wait is short.
    boolean wasInterrupted = false;
    while (!answer.isDone()) {
      try {
        answer.get(turnNanos, TimeUnit.NANOSECONDS);
      } catch (InterruptedException interrupted) {
        wasInterrupted = true;
      } catch (TimeoutException | ExecutionException late) {
        endTurn();
      }
    }
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
    return answer.join();
  }

  /** Lets a timer count the turns, instead of a waiting thread. */
  public void startTimer() {
    CompletableFuture.delayedExecutor(turnNanos, TimeUnit.NANOSECONDS, Runnable::run).execute(() -> {
      if (!answer.isDone()) {
        endTurn();
        startTimer();
      }
    });
  }

  public void endTurn() {
    // A turn counts only if the connection's thread has had the CPU.
    final boolean hasRun = connection.reads != reads || connection.emptyReads != emptyReads;
    silent = connection.reads != reads ? 0 : silent + (connection.emptyReads != emptyReads ? 1 : 0);
    reads = connection.reads;
    emptyReads = connection.emptyReads;
    connection.poll();
    if (silent >= SILENT_TURNS && !answer.isDone()) {
      onSilence.run();
    }
    if (silent >= SILENT_TURNS || (hasRun ? ++turns >= TURNS_MAX : ++stalled >= STALLED_TURNS_MAX)) {
      answer.complete(Line.NONE);
    }
  }
}

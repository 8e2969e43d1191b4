package breakerd;

import breakerd.Protocol.Decision;
import breakerd.Protocol.Line;
import breakerd.Protocol.Terms;
import java.lang.System.Logger.Level;
import java.util.ArrayDeque;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;

/** Decides calls by its copies of the agent's decisions, and asks the agent for permits. */
final class Link implements Agent, Connection.Listener {
  private static final System.Logger LOG = System.getLogger("breakerd");
  private static final int SERVICES_MAX = 16_384;
  private static final int QUESTIONS_MAX = 65_536;

  /** The deadline is measured in turns, so that a pause of this process does not count as the agent's silence. */
  private static final int SILENT_TURNS = 10;

  /** How long a call waits behind others while the agent answers them. */
  private static final int TURNS_MAX = 80;

  private final Outbox outbox = new Outbox();
  private final Connection connection;
  private final Thread atExit = new Thread(null, this::flush, "breakerd-flush", 0, false);
  private final long turnNanos;
  private final Map<String, Tally> tallies = new ConcurrentHashMap<>();

  /** Unanswered, in order. */
  private final Queue<Question> questions = new ArrayDeque<>();

  private final AtomicLong unguarded = new AtomicLong();
  private final Warning refusal = new Warning();
  private final AtomicBoolean hasWarned = new AtomicBoolean();

  /** Why calls do not wait for the agent. Null if they do. */
  private volatile String problem;

  private record Question(Tally tally, CompletableFuture<Line> answer) {}

  private Link(BreakerClient.Options options) {
    connection = new Connection(options, outbox, this);
    turnNanos = options.deadline().toNanos() / SILENT_TURNS;
  }

  static Link start(BreakerClient.Options options) {
    Link link = new Link(options);
    Thread thread = new Thread(null, link.connection, "breakerd", 0, false);
    thread.setDaemon(true);
    thread.start();
    unlessExiting(() -> Runtime.getRuntime().addShutdownHook(link.atExit));
    return link;
  }

  @Override
  public Grant acquire(Service service, long sampled) {
    Tally tally = service.tally;
    if (tally == null || tally.decision == null) {
      tally = tally(service.name);
      service.tally = tally;
    }
    Decision decision = tally.decision;
    if (decision == null || sampled != 0) {
      return askForPermit(tally, sampled);
    }
    long share = decision.terms().share();
    if (share < Protocol.ALL_CALLS && !tally.selects(share)) {
      tally.countRejection();
      throw decision.reject(decision.rejection().code(), decision.rejection().reason());
    }
    boolean needsPermit = share == 0 || !decision.permits().equals("none");
    return needsPermit ? askForPermit(tally, share) : tally.allow(decision.terms(), decision.timesAll());
  }

  private Grant askForPermit(Tally tally, long sampled) {
    Line answer = problem == null ? ask(tally, Protocol.line("acquire", tally.name(), sampled)) : Line.NONE;
    switch (answer.text(0)) {
      case "granted":
        return new Grant(tally, answer.terms(), System.nanoTime(), 1000 * answer.number(1));
      case "rejected":
        throw new RejectedException(answer.rejection(2), 1000 * answer.number(1));
      case "error":
        refusal.log("breakerd does not guard \"" + tally.name() + "\": " + answer.text(1));
        return withoutAnswer(tally);
      default:
        return withoutAnswer(tally);
    }
  }

  /** Rejects a call that needs a permit while the copy of the decision is valid. Any other call is allowed. */
  private Grant withoutAnswer(Tally tally) {
    Decision decision = tally.decision;
    if (decision != null && (decision.permits().equals("required") || decision.terms().share() == 0)) {
      tally.countRejection();
      throw decision.reject("unconfirmed", "the agent did not grant a permit in time");
    }
    String why = problem;
    if (why != null && !hasWarned.getAndSet(true)) {
      LOG.log(Level.WARNING, "the breakerd agent is unavailable, so calls are allowed unguarded: " + why);
    }
    unguarded.incrementAndGet();
    return tally.allow(Terms.unguarded(tally.timeoutNanos), false);
  }

  /** Sends a line and waits for its answer. */
  private Line ask(Tally tally, String line) {
    CompletableFuture<Line> answer = new CompletableFuture<>();
    synchronized (this) {
      if (problem != null || questions.size() >= QUESTIONS_MAX) {
        return Line.NONE;
      }
      questions.add(new Question(tally, answer));
      outbox.ask(line);
    }
    // An interrupted thread must not get past a rejection, and the wait is short.
    boolean wasInterrupted = false;
    int silent = 0;
    for (int turns = 0; turns < TURNS_MAX && silent < SILENT_TURNS && !answer.isDone(); turns++) {
      long reads = connection.reads;
      long emptyReads = connection.emptyReads;
      try {
        answer.get(turnNanos, TimeUnit.NANOSECONDS);
      } catch (InterruptedException interrupted) {
        wasInterrupted = true;
      } catch (TimeoutException | ExecutionException late) {
        // A turn counts only if the connection's thread has had the CPU.
        silent = connection.reads != reads ? 0 : silent + (connection.emptyReads != emptyReads ? 1 : 0);
        outbox.wake.run();
      }
    }
    if (answer.complete(Line.NONE) && silent >= SILENT_TURNS && problem == null) {
      problem = Connection.NOT_RESPONDING;
    }
    if (wasInterrupted) {
      Thread.currentThread().interrupt();
    }
    return answer.join();
  }

  @Override
  public void receive(Line line) {
    problem = null;
    Tally tally = tallies.get(line.text(1));
    switch (line.text(0)) {
      case "decision", "forget" -> {
        if (tally != null && line.text(0).equals("decision")) {
          tally.decision = line.decision();
          tally.timeoutNanos = line.terms().timeoutNanos();
        } else if (tally != null) {
          tally.decision = null;
        }
      }
      case "granted", "rejected", "error", "synced" -> {
        Question question = nextQuestion();
        if (question != null && !question.answer().complete(line) && line.text(0).equals("granted")) {
          question.tally().report(line.terms(), Outcome.CANCELLED, 0);
        }
      }
      case "heartbeat" -> tallies.values().forEach(Tally::confirmInFlight);
      default -> {}
    }
    if (hasWarned.get() && hasWarned.getAndSet(false)) {
      LOG.log(Level.INFO, "the breakerd agent is available again");
    }
  }

  private synchronized Question nextQuestion() {
    return questions.poll();
  }

  @Override
  public synchronized void lose(String why) {
    problem = why;
    tallies.values().forEach(tally -> tally.decision = null);
    questions.forEach(question -> question.answer().complete(Line.NONE));
    questions.clear();
    outbox.dropQuestions();
  }

  private Tally tally(String name) {
    if (tallies.size() >= SERVICES_MAX && !tallies.containsKey(name)) {
      tallies.keySet().stream().findAny().map(tallies::remove).ifPresent(evicted -> evicted.decision = null);
    }
    return tallies.computeIfAbsent(name, absent -> new Tally(name, outbox));
  }

  @Override
  public void fellBack(String service, boolean answered) {
    tally(service).countFallback(answered);
  }

  @Override
  public boolean flush() {
    return ask(null, "sync\n") != Line.NONE;
  }

  @Override
  public void close() {
    flush();
    connection.close();
    unlessExiting(() -> Runtime.getRuntime().removeShutdownHook(atExit));
  }

  @Override
  public BreakerClient.Counters counters() {
    return new BreakerClient.Counters(unguarded.get(), outbox.outcomesLost());
  }

  private static void unlessExiting(Runnable changeHook) {
    try {
      changeHook.run();
    } catch (IllegalStateException exiting) {
      LOG.log(Level.DEBUG, "the shutdown has already begun");
    }
  }
}

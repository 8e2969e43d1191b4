package breakerd;

import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.Supplier;

/**
 * Chooses the instances for one call, on behalf of a client's own load balancer. The outcomes of the call's attempts affect
 * only the instances' weights. Applications should use {@link Service#choose} instead. This class is safe for concurrent use,
 * and never blocks.
 */
public final class Route {
  private final Service service;

  /** Null for an unguarded call. */
  private final Permit permit;

  private final boolean mayBeQuiet;
  private final List<Attempt> open = new ArrayList<>();

  /** Null until the first pick. */
  private List<String> offered;

  private CompletableFuture<Void> weights;

  // The request to the instances' own breakers, and the instance that has allowed the call. Null while any has a weight.
  private CompletableFuture<Permit> admission;
  private CompletableFuture<String> permitted;

  private Attempt last;
  private boolean isPending;
  private boolean hasEnded;

  /** One attempt of the call, sent to one instance. */
  public final class Attempt {
    private final String instance;
    private final Choice choice;

    private Attempt(String instance, long began) {
      this.instance = instance;
      choice = Choice.ofRoute(service, offered == null ? List.of(instance) : offered);
      choice.beginAt(instance, began);
    }

    /**
     * Marks this attempt as the one that answers the call. Other attempts that are still in flight, such as hedged requests,
     * are not counted.
     */
    public void commit() {
      synchronized (Route.this) {
        if (open.size() > 1 && open.contains(this)) {
          List.copyOf(open).stream().filter(other -> other != this).forEach(other -> other.end(Outcome.CANCELLED));
        }
      }
    }

    /**
     * Reports this attempt's outcome. Only the first report counts. An attempt that is never reported gets the outcome of the
     * route's permit.
     */
    public void end(Outcome outcome) {
      synchronized (Route.this) {
        if (open.remove(this)) {
          choice.record(outcome);
          choice.end();
        }
      }
    }
  }

  Route(Service service, Permit permit, boolean mayBeQuiet) {
    this.service = service;
    this.permit = permit;
    this.mayBeQuiet = mayBeQuiet;
  }

  /**
   * Picks an instance as {@link Service#choose} does, and prefers a different instance from that of the previous attempt. If
   * the result is empty, call this method again when {@code repick} runs or the other arguments change.
   *
   * @param instances the instances that can take a call now; the list must not be empty, or change afterwards
   * @param mayGrow whether other instances are still connecting; the call then waits for them instead of being rejected
   * @param repick runs on a thread of the library, once the agent has answered or the request to it has failed
   * @throws RejectedException if all instances reject a guarded call. An unguarded call gets a random instance instead
   */
  public synchronized Optional<String> pick(List<String> instances, boolean mayGrow, Runnable repick) {
    Choice choice = Choice.ofRoute(service, instances);
    return pickWith(choice, () -> choice.draw(last == null ? null : last.instance), instances, mayGrow, repick);
  }

  /**
   * Like {@link #pick}, but uses round robin over a list in which each instance appears in proportion to its share of the
   * calls. The turns of a sick instance are skipped. Calls in flight and single failures do not affect the choice, so healthy
   * instances keep their shares.
   */
  public synchronized Optional<String> pickInTurn(List<String> entries, Runnable repick) {
    Choice choice = Choice.ofRoute(service, entries.stream().distinct().toList());
    return pickWith(choice, () -> choice.drawInTurn(entries), entries, false, repick);
  }

  private Optional<String> pickWith(
      Choice choice, Supplier<Optional<String>> draw, List<String> instances, boolean mayGrow, Runnable repick) {
    offered = instances;
    if (weights == null) {
      weights = choice.weights();
      repickAfter(weights, repick);
    }
    if (isPending) {
      return Optional.empty();
    }
    Optional<String> drawn = draw.get();
    if (drawn.isPresent() || mayGrow) {
      return drawn;
    } else if (permit == null || hasEnded) {
      return Optional.of(instances.get(ThreadLocalRandom.current().nextInt(instances.size())));
    }
    return pickByBreakers(choice, repick);
  }

  /** Asks the instances' breakers, as an inner guard that leaves its grant to the call's permit. */
  private Optional<String> pickByBreakers(Choice choice, Runnable repick) {
    if (permitted == null || !permitted.isCompletedExceptionally() && !offered.contains(permitted.join())) {
      admission = permit.run(service.with(choice)::acquireAsync);
      permitted = admission.thenApply(inner -> {
        inner.report(Outcome.CANCELLED);
        return choice.entry();
      });
      repickAfter(permitted, repick);
    }
    try {
      return isPending ? Optional.empty() : Optional.of(permitted.join());
    } catch (CompletionException failed) {
      throw failed.getCause() instanceof RejectedException rejected ? rejected : failed;
    }
  }

  private void repickAfter(CompletableFuture<?> answer, Runnable repick) {
    isPending = !answer.isDone();
    if (isPending) {
      answer.whenCompleteAsync((value, error) -> {
        synchronized (this) {
          isPending = false;
        }
        repick.run();
      }, Link.CONTINUATIONS);
    }
  }

  /** Records that the call is sent to an instance. A pick that is never sent needs no report. */
  public synchronized Attempt begin(String instance) {
    return begin(offered, instance, System.nanoTime());
  }

  /** Like {@link #begin(String)}, for an instance that the client has taken from a list without a pick. */
  synchronized Attempt begin(List<String> instances, String instance, long began) {
    offered = instances;
    last = new Attempt(instance, began);
    open.add(last);
    if (hasEnded) {
      last.end(Outcome.CANCELLED);
    } else if (mayBeQuiet) {
      last.choice.rest();
    }
    return last;
  }

  synchronized void responded() {
    open.forEach(attempt -> attempt.choice.responded());
  }

  /** Counts another outcome for the instance that has answered. */
  synchronized void recordAgain(Outcome outcome) {
    if (last != null) {
      Attempt again = new Attempt(last.instance, System.nanoTime());
      open.add(again);
      again.end(outcome);
    }
  }

  /** Ends the open attempts. Returns whether the outcome is a failure that the local breaker must not count. */
  synchronized boolean end(Outcome outcome) {
    hasEnded = true;
    if (admission != null) {
      admission.cancel(false);
    }
    List.copyOf(open).forEach(attempt -> attempt.end(outcome));
    return last != null && last.choice.record(outcome);
  }
}

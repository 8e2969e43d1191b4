package breakerd.internal.http;

import static breakerd.internal.http.CoreAccess.core;

import breakerd.Outcome;
import breakerd.Route;
import java.util.List;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.UnaryOperator;

/**
 * One request of an {@link HttpCall} on one connection. It counts for that connection and its address, whereas the call, with
 * its redirects and the client's retries, counts once for the service. Applications do not need this class.
 */
public final class HttpExchange {
  private final HttpCall call;
  private final List<String> instances;
  private final KeptConnection connection;
  private final boolean isMultiplexed;
  private final AtomicBoolean hasEnded = new AtomicBoolean();

  /** Null unless the name has several addresses. */
  private Route.Attempt attempt;

  /** A failed attempt that gets the outcome of the call, unless another request follows. */
  private Route.Attempt undecided;

  private volatile Runnable onRetired = () -> {};
  private boolean isReused;
  private long began;

  /** The time until the response began, or zero. The length of a body says nothing about a hang. */
  private volatile long answerNanos;

  HttpExchange(HttpCall call, List<String> instances, KeptConnection connection, boolean isMultiplexed) {
    this.call = call;
    this.instances = instances;
    this.connection = connection;
    this.isMultiplexed = isMultiplexed;
  }

  /** Returns whether the connection should get no further requests. */
  public boolean isRetired() {
    return connection.isRetired(System.nanoTime());
  }

  /** Runs the action now if the connection is retired, and again if it is so after this request. */
  public void whenRetired(Runnable action) {
    onRetired = action;
    if (isRetired()) {
      action.run();
    }
  }

  /** Records that the request is sent, or was, at this {@link System#nanoTime}. */
  public void begin(long nanos) {
    began = nanos;
    call.carry(this);
    if (instances.size() > 1) {
      attempt = core().begin(call.route(), instances, connection.instance, nanos);
    }
  }

  /** Takes the response's status. A success is reported when its body ends, or when the call's next request begins. */
  public void answer(int status, UnaryOperator<String> header) {
    answerNanos = System.nanoTime() - began;
    Outcome outcome = Outcome.ofStatus(status, header);
    if (!outcome.equals(Outcome.SUCCESS)) {
      end(outcome, true);
    }
  }

  /**
   * Takes the exception of a request without a response. A healthy server may have closed a kept connection, so that counts
   * against the address only if the client does not send the request again.
   */
  public void fail(Throwable error) {
    Outcome outcome = call.isOfDeadConnection(error) ? Outcome.CANCELLED : call.ofConnection(call.ofNoResponse(error));
    if (isReused && attempt != null && outcome.result() == Outcome.Result.FAILURE) {
      undecided = attempt;
      attempt = null;
    }
    end(outcome);
  }

  /** Ends it because the call makes another request. One that is still open was a redirect. */
  void supersede() {
    end(Outcome.SUCCESS);
    if (undecided != null) {
      undecided.end(Outcome.CANCELLED);
    }
  }

  /** Notes that the connection has had earlier requests, and retires it if its address is an outlier. */
  void reuse() {
    isReused = true;
    if (instances.size() > 1) {
      core().outlierWeight(call.targetService(), instances, connection.instance)
          .ifPresent(weight -> connection.leaveOutlier(weight, System.nanoTime()));
    }
  }

  /** Judges only the connection. The address gets the outcome of the call, because not every ending of a stream counts. */
  void endStream(Outcome ending) {
    attempt = null;
    end(ending);
  }

  /** With HTTP/1, the client has already closed a connection whose call broke off, so that takes nothing from the limit. */
  void end(Outcome outcome) {
    end(outcome, isMultiplexed || outcome.equals(Outcome.SUCCESS));
  }

  private void end(Outcome outcome, boolean isOpen) {
    if (hasEnded.getAndSet(true)) {
      return;
    }
    long now = System.nanoTime();
    if (attempt != null) {
      attempt.end(outcome);
    }
    if (isOpen) {
      connection.judge(outcome, outcome.equals(Outcome.SUCCESS) ? answerNanos : now - began, now);
    }
    if (isRetired()) {
      onRetired.run();
    }
  }
}

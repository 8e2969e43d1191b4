package breakerd.internal.http;

import static breakerd.internal.http.CoreAccess.core;

import breakerd.BreakerClient;
import breakerd.Outcome;
import breakerd.Permit;
import breakerd.RejectedException;
import breakerd.Route;
import breakerd.Service;
import breakerd.internal.choose.ReservedTest;
import breakerd.internal.outcome.Classifier;
import java.io.IOException;
import java.io.InterruptedIOException;
import java.lang.ref.Cleaner;
import java.net.InetSocketAddress;
import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.WeakHashMap;
import java.util.concurrent.CancellationException;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import java.util.regex.Pattern;

/**
 * One call of an HTTP adapter, with its redirects and the client's own retries. A redirect to another service ends that
 * service's call, and takes a new permit. Applications do not need this class.
 */
public final class HttpCall {
  /** A healthy server may have closed a connection that was idle for this long. Few use a shorter limit. */
  public static final long IDLE_NANOS = 1_000_000_000;

  private static final Pattern STREAMS =
      Pattern.compile("(?i)\\s*(text/event-stream|application/x-ndjson|multipart/x-mixed-replace)\\s*(;.*)?");
  private static final ThreadLocal<HttpCall> CURRENT = new ThreadLocal<>();
  private static final Set<Throwable> EXCUSED = Collections.synchronizedSet(Collections.newSetFromMap(new WeakHashMap<>()));

  /** Where the present or the next request goes. */
  HttpTarget target;

  /** The order of addresses that the resolver has returned for the present request. */
  List<String> dialled = List.of();

  /** Whether it has had neither a lookup nor a connection. A later request may be a retry, and is never a test. */
  boolean mayTest = true;

  /** Null unless the call is a test that has no connection yet. */
  ReservedTest test;

  private final BreakerClient client;
  private final boolean expectsStream;
  private final Function<Throwable, Outcome> classify;

  /** The service that the adapter has named. An enclosing HTTP guard may use another name. */
  private String name;

  private Permit permit;

  /** The permit that counts the call. It differs from {@link #permit} under an enclosing HTTP guard. */
  private Permit counting;

  /** Null without {@code balance}. */
  private volatile HttpExchange exchange;

  /** The error of the present request, if its connection had died while it was idle. Otherwise it is null. */
  private IOException deadConnection;

  /** Whether the service has asked for credentials, which the client may be fetching. */
  private boolean awaitsCredentials;

  /** The client's part of a call. */
  public interface Request<T, E extends Exception> {
    /** Returns the final response. */
    T run() throws IOException, E;
  }

  /** The thread starts with the first response that has a body. */
  private static final class Dropped {
    static final Cleaner BODIES = Cleaner.create();
  }

  /**
   * Takes a permit, or throws {@link RejectedException}.
   *
   * @param accept the request's header of that name, or null
   * @param classify must not refer to the response, which could then not be collected
   */
  public HttpCall(BreakerClient client, HttpTarget target, String accept, Function<Throwable, Outcome> classify)
      throws InterruptedIOException {
    this.client = client;
    this.target = target;
    this.classify = classify;
    expectsStream = isStreamType(accept);
    acquire();
  }

  /** Returns the call that this thread is sending, or null. */
  public static HttpCall current() {
    return CURRENT.get();
  }

  /** Returns whether any guard encloses this thread's running code. */
  public static boolean isInsideGuard() {
    return core().innermost() != null;
  }

  /** Returns whether a media type, which may be null, is that of a stream. */
  public static boolean isStreamType(String mediaType) {
    return mediaType != null && STREAMS.matcher(mediaType).matches();
  }

  /** Returns whether an adapter has blamed this exception on a dead idle connection or on its client's queue. */
  public static boolean isExcused(Throwable error) {
    return Classifier.causes(error).anyMatch(EXCUSED::contains);
  }

  /** Lets the client get a response, and ends the call if it gets none. Meanwhile, this is the {@link #current} call. */
  public <T, E extends Exception> T send(Request<T, E> request) throws IOException, E {
    HttpCall enclosing = CURRENT.get();
    Permit around = core().enter(permit);
    CURRENT.set(this);
    try {
      return request.run();
    } catch (Throwable error) {
      endExchange(Outcome.SUCCESS);
      if (stopAwaitingCredentials() || isOfDeadConnection(error)) {
        core().noteDeadConnection(counting);
      }
      Outcome outcome = target.service().equals(name) ? ofNoResponse(error) : Outcome.SUCCESS;
      if (core().excuses(counting, outcome)) {
        EXCUSED.add(error);
      }
      permit.report(outcome);
      throw error;
    } finally {
      CURRENT.set(enclosing);
      core().enter(around);
    }
  }

  /** Records where a redirect leads. A failure to connect there does not count against another service. */
  public void expect(HttpTarget next) {
    target = next;
  }

  /** Precedes each request of the call. Throws {@link RejectedException} if it goes to another service, which rejects it. */
  public void enter(HttpTarget next) throws InterruptedIOException {
    stopAwaitingCredentials();
    target = next;
    dialled = List.of();
    deadConnection = null;
    carry(null);
    if (!next.service().equals(name)) {
      permit.report(Outcome.SUCCESS);
      acquire();
    }
  }

  /** Records that the request waits for a connection of the client's own bounded pool. That is not the service's time. */
  public void awaitConnection() {
    core().awaitConnection(counting);
  }

  /** Records that the request waits for the service, which includes resolving its name and connecting. */
  public void awaitService() {
    core().awaitService(counting);
  }

  /** Records the headers of any response. The client may pause before it sends the request again. */
  public void noteResponse() {
    core().noteHeard(counting);
    core().endWait(counting);
  }

  /** Records a challenge of the service. Until the next request, the call's time and errors are those of the application. */
  public void awaitCredentials() {
    awaitsCredentials = true;
    permit.producing(true);
  }

  /**
   * Takes the error of a request that has got no byte of a response, on a connection that was idle for {@link #IDLE_NANOS}. If
   * that is a reset or a close, and it ends the call, the call does not count.
   */
  public void blameIdleConnection(IOException error) {
    deadConnection = classify.apply(error).result() == Outcome.Result.FAILURE ? error : null;
  }

  /** Returns an observer for one transfer of the request's body. */
  public UploadWatch upload() {
    return new UploadWatch(permit);
  }

  /** Takes the final response. Unless the result is empty, the call ends with the body, which must be read through it. */
  public Optional<BodyWatch> answer(int status, UnaryOperator<String> header, boolean hasBody) {
    stopAwaitingCredentials();
    Outcome outcome = Outcome.ofStatus(status, header);
    if (!outcome.equals(Outcome.SUCCESS) || !hasBody) {
      endExchange(outcome);
      if (status == 101) {
        permit.established();
      } else {
        permit.report(outcome);
      }
      return Optional.empty();
    }
    Function<Throwable, Outcome> ofBroken = error -> withKind(classify.apply(error), error, "connection_closed");
    if (isStreamType(header.apply("Content-Type"))) {
      return Optional.of(new BodyWatch(permit, true, ofBroken, Dropped.BODIES, this::endStream));
    }
    permit.responded();
    awaitService();
    return Optional.of(new BodyWatch(permit, false, ofBroken, Dropped.BODIES, ending -> endExchange(ofConnection(ending))));
  }

  /** Ends a call that did not need the service, such as one that a cache has answered. */
  public void cancel() {
    if (test != null) {
      test.release();
    }
    permit.report(Outcome.CANCELLED);
  }

  /** Returns whether the call is a test that still needs its connection. */
  public boolean isTesting() {
    return test != null;
  }

  /** Reports that a test has got no connection. The call continues as an ordinary one. */
  public void failTest(IOException error) {
    reportUnreachable(error, 1);
    endTest();
  }

  /** Reports the first addresses of the resolver's answer, which the client has tried in vain. */
  public void reportUnreachable(Throwable error, int tried) {
    reportDialled(tried, ofNoResponse(error));
  }

  /** Reports the addresses that preceded that of a new connection in the resolver's answer. */
  public void reportSkipped(InetSocketAddress connected) {
    reportDialled(Math.max(dialled.indexOf(InstanceNames.of(connected)), 0), Outcome.of(Outcome.Result.FAILURE, "connect"));
  }

  void endTest() {
    mayTest = false;
    test = null;
  }

  void carry(HttpExchange next) {
    if (exchange != null) {
      exchange.supersede();
    }
    exchange = next;
  }

  Route route() {
    return counting.route();
  }

  Service targetService() {
    return client.service(target.service().equals(name) ? core().serviceName(counting) : target.service());
  }

  /** Apache's client may replace the exception with a copy that has the same stack trace. */
  boolean isOfDeadConnection(Throwable error) {
    return deadConnection != null && Classifier.causes(error).anyMatch(cause -> cause.getClass() == deadConnection.getClass()
        && Arrays.equals(cause.getStackTrace(), deadConnection.getStackTrace()));
  }

  Outcome ofNoResponse(Throwable error) {
    return withKind(classify.apply(error), error, "connect");
  }

  Outcome ofConnection(Outcome outcome) {
    return core().withoutCallersPart(permit, outcome);
  }

  /** The addresses of a service to which the call has only been redirected so far are not its instances. */
  private void reportDialled(int count, Outcome outcome) {
    if (target.service().equals(name)) {
      dialled.stream().limit(count).forEach(each -> core().begin(route(), dialled, each, System.nanoTime()).end(outcome));
    }
    dialled = List.of();
  }

  private boolean stopAwaitingCredentials() {
    boolean wasAwaiting = awaitsCredentials;
    if (wasAwaiting) {
      awaitsCredentials = false;
      permit.producing(false);
    }
    return wasAwaiting;
  }

  private void acquire() throws InterruptedIOException {
    Service service = client.service(target.service());
    Permit enclosing = core().innermost();
    boolean isCovered = enclosing != null && core().covers(enclosing, target.authority(), service);
    try {
      permit = isCovered ? core().coveredBy(enclosing, service) : service.acquire();
    } catch (CancellationException interrupted) {
      throw (InterruptedIOException) new InterruptedIOException(interrupted.getMessage()).initCause(interrupted);
    }
    name = target.service();
    counting = isCovered ? enclosing : permit;
    if (expectsStream) {
      permit.expectStream();
    }
  }

  private void endExchange(Outcome outcome) {
    if (exchange != null) {
      exchange.end(outcome);
    }
  }

  private void endStream(Outcome ending) {
    if (exchange != null) {
      exchange.endStream(ending.isFailure() ? ending : Outcome.SUCCESS);
    }
  }

  private static Outcome withKind(Outcome outcome, Throwable error, String kind) {
    return outcome.result() == Outcome.Result.FAILURE && error instanceof IOException
        ? new Outcome(outcome.result(), kind, outcome.ownFault(), outcome.retryAfter(), outcome.classes()) : outcome;
  }
}

package breakerd.internal.http;

import breakerd.OpenStream;
import breakerd.Outcome;
import breakerd.Permit;
import breakerd.Route;
import breakerd.Service;
import breakerd.internal.choose.Balancer;
import breakerd.internal.choose.ReservedTest;
import java.util.List;
import java.util.OptionalDouble;

/**
 * Lets this package use package-private members of {@link Permit} and its neighbours, which would otherwise be part of the API.
 * The class {@code BreakerClient} installs the implementation when it is initialized, and so before any permit exists.
 */
public abstract class CoreAccess {
  private static volatile CoreAccess instance;

  /** Sets the only implementation. */
  public static void install(CoreAccess access) {
    instance = access;
  }

  /** Returns the implementation. */
  public static CoreAccess core() {
    return instance;
  }

  /** Returns the innermost permit around this thread's running code, or null. */
  public abstract Permit innermost();

  /** Makes a permit the innermost one, and returns the one that the caller must restore. */
  public abstract Permit enter(Permit permit);

  /** Returns whether an open HTTP guard of the service's client already counts requests to this host. */
  public abstract boolean covers(Permit guard, String host, Service service);

  /** Returns a permit that counts nothing, for a request that this guard {@link #covers}. */
  public abstract Permit coveredBy(Permit guard, Service service);

  /** Returns the name under which the call counts. */
  public abstract String serviceName(Permit permit);

  /** Records that the call waits for a connection of the client's own bounded pool. */
  public abstract void awaitConnection(Permit permit);

  /** Records that the call waits for the service. */
  public abstract void awaitService(Permit permit);

  /** Records that the call waits neither for a connection nor for the service. */
  public abstract void endWait(Permit permit);

  /** Records a sign of life from the service. */
  public abstract void noteHeard(Permit permit);

  /** Like {@link Permit#openStream}, for a stream whose reads are observed, so that it can stall. */
  public abstract OpenStream openStream(Permit permit);

  /** Records that the caller waits in a read, until {@link #endRead}, data or the end of the stream. */
  public abstract void beginRead(OpenStream stream);

  /** Records that a read has returned something other than data. */
  public abstract void endRead(OpenStream stream);

  /** Keeps the call from counting, unless it makes another request. */
  public abstract void noteDeadConnection(Permit permit);

  /** Returns whether this outcome would not count as it is, because of the client's connection or queue. */
  public abstract boolean excuses(Permit permit, Outcome outcome);

  /** Returns what an outcome says about the connection. */
  public abstract Outcome withoutCallersPart(Permit permit, Outcome outcome);

  /** Begins an attempt at an instance that the client has taken from a list without a pick. */
  public abstract Route.Attempt begin(Route route, List<String> instances, String instance, long began);

  /** Returns all instances in a random order by weight. Those that are forced open come last. */
  public abstract List<String> order(Service service, List<String> instances);

  /** Returns what the choices of a service share. */
  public abstract Balancer balancer(Service service);

  /** Returns a test that is due, or null. A suspect is an instance that is not out. */
  public abstract ReservedTest reserveTest(Service service, List<String> instances, boolean includesSuspects);

  /** Returns the weight of an instance if calls should leave it for another. */
  public abstract OptionalDouble outlierWeight(Service service, List<String> instances, String instance);
}

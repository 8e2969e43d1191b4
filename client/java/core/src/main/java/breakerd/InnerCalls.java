package breakerd;

import breakerd.Outcome.Result;
import breakerd.internal.outcome.Attribution;
import java.util.HashSet;
import java.util.Set;

/**
 * Follows the guards inside a call with the policy's fallback, whose result may be the body of an error. A call supersedes
 * those to its service that ended before it began, as a retry does.
 */
final class InnerCalls {
  /** Once it is reached, the call's result is not cached. */
  private static final int OTHERS_MAX = 64;

  final long began = System.nanoTime();

  private final String service;
  private final Permit scope;

  /** The other services whose last call did not succeed. */
  private final Set<String> others = new HashSet<>();

  /** The outcome of the service, its ancestors and its descendants. */
  private Outcome related = Outcome.SUCCESS;

  /** The service whose last call was rejected, or has failed in a way that is attributed to it, or null. */
  private String outage;

  private boolean hasNegativeAnswer;
  private InnerCalls parent;

  InnerCalls(Service service) {
    this.service = service.name;
    Permit enclosing = EnclosingGuards.innermost();
    parent = enclosing == null ? null : enclosing.observer;
    scope = new Permit(service, enclosing, this);
  }

  <T, E extends Throwable> T run(Action<T, E> guarded) throws E {
    return scope.run(guarded);
  }

  /** Takes a success when a call begins, and any other outcome when it ends. */
  synchronized void note(String name, Outcome outcome) {
    hasNegativeAnswer |= outcome.isNegative();
    boolean begins = outcome.result() == Result.SUCCESS;
    if (begins && (isRelated(name) || !isRelated(outage))) {
      outage = null;
    } else if (Attribution.isOutage(outcome)) {
      noteOutage(name);
    }
    if (isRelated(name)) {
      related = begins || !related.isFailure() ? outcome : related;
    } else if (others.size() < OTHERS_MAX) {
      if (begins) {
        others.remove(name);
      } else {
        others.add(name);
      }
    }
    if (parent != null) {
      parent.note(name, outcome);
    }
  }

  /** Takes a rejection, or a failure that is attributed to the service. */
  synchronized void noteOutage(String name) {
    outage = isRelated(outage) ? outage : name;
    if (parent != null) {
      parent.noteOutage(name);
    }
  }

  synchronized boolean hasOutage() {
    return outage != null;
  }

  /** Covers all services, and superseded calls too. */
  synchronized boolean hasNegativeAnswer() {
    return hasNegativeAnswer;
  }

  /** Returns the service's outcome. A success counts as ignored unless the other services have succeeded too. */
  synchronized Outcome end() {
    parent = null;
    scope.detach();
    return related.isFailure() || others.isEmpty() ? related : Outcome.IGNORED;
  }

  private boolean isRelated(String name) {
    return name != null && (Permit.isBelow(name, service) || Permit.isBelow(service, name));
  }
}

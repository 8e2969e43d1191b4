package breakerd;

/**
 * Shows the state of one of the application's own circuit breakers, such as resilience4j's, in the agent's status. It does not
 * open any of the agent's breakers.
 */
public final class OwnBreaker implements AutoCloseable {
  private final Service service;
  private boolean isRejecting;
  private boolean isRemoved;

  OwnBreaker(Service service) {
    this.service = service;
  }

  /** Sets whether the application's breaker is rejecting calls, which means that it is open, half-open or forced open. */
  public synchronized void setRejecting(boolean rejects) {
    if (rejects != isRejecting && !isRemoved) {
      isRejecting = rejects;
      service.agent.noteOwnBreakers(service, rejects ? 1 : -1, 0);
    }
  }

  /** Counts a call that the breaker has rejected. */
  public void countRejection() {
    service.agent.noteOwnBreakers(service, 0, 1);
  }

  /** Stops showing the breaker's state. */
  @Override
  public synchronized void close() {
    setRejecting(false);
    isRemoved = true;
  }
}

package breakerd;

/** What a {@linkplain BreakerClient#listen listener} receives. */
public sealed interface BreakerEvent {
  /** Returns the name of the service, as this process names it in its calls. */
  String service();

  /** A breaker has changed from one known state to another. These events arrive in order, on a thread of the library. */
  record StateChanged(String service, State from, State to) implements BreakerEvent {}

  /** A call was rejected. The event arrives on the thread that then receives the exception. */
  record Rejected(String service, RejectedException rejection) implements BreakerEvent {}
}

package breakerd.grpc;

import breakerd.Outcome;
import breakerd.RejectedException;
import io.grpc.Status;
import io.grpc.Status.Code;

/** Translates between gRPC's statuses and the library's rejections and outcomes. */
final class Statuses {
  private Statuses() {}

  static Status of(RejectedException rejected) {
    return Status.UNAVAILABLE.withDescription(rejected.getMessage()).withCause(rejected);
  }

  /** Judges by the code rather than the cause, so that a failure has the same kind in every language. */
  static Outcome outcomeOf(Status status) {
    if (status.isOk()) {
      return Outcome.SUCCESS;
    }
    boolean isShutDown = status.getCode() == Code.UNAVAILABLE
        && String.valueOf(status.getDescription()).startsWith("Channel shutdown");
    return isShutDown || status.getCause() instanceof RejectedException ? Outcome.CANCELLED
        : Outcome.ofException(status.withCause(null).asRuntimeException());
  }
}

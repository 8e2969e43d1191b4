package breakerd;

import breakerd.Protocol.Decision;
import breakerd.Protocol.Permits;
import breakerd.internal.base.Wire;
import breakerd.internal.call.Gate;

/** Applies the copy of a decision to a call. */
final class Selection {
  /** The copy allows the call. */
  static final long NO_PERMIT = -1;

  /** The call is allowed without asking, because the agent would count a rejection. */
  static final long WAIVED = -2;

  private Selection() {}

  /** Returns a constant or the share with which the call asks, or rejects it. {@code blocks} is whether asking would block. */
  static long of(Gate gate, Tally tally, Decision decision, long sampled, boolean blocks) {
    if (decision != null && gate.passesTrips() && !decision.allowsAll() && decision.state() != State.FORCED_OPEN) {
      return gate == Gate.HONOURED && !decision.terms().mayRetry() ? WAIVED : sampled;
    } else if (decision == null || sampled != 0) {
      return sampled;
    }
    long share = decision.terms().share();
    if (share < Wire.ALL_CALLS && !tally.selects(share) && !(share == 0 && decision.claimRetry())) {
      tally.countRejection();
      throw decision.reject(decision.rejection().code(), decision.rejection().reason());
    }
    return share == 0 || decision.permits() != Permits.NONE || tally.claimConfirmation(blocks) ? share : NO_PERMIT;
  }
}

package breakerd;

import java.util.concurrent.CompletableFuture;

/** The pending permit of a call that holds its thread, and so counts among the blocking calls. */
final class BlockedCaller extends CompletableFuture<Permit> {}

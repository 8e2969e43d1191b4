package breakerd.bridge;

import reactor.blockhound.BlockHound;
import reactor.blockhound.integration.BlockHoundIntegration;

/**
 * Allows the lock of resilience4j's buffer of recent events. Parallel calls contend for it with or without the bridge, and it
 * guards only an array. BlockHound loads this class as a service.
 */
public final class EventBufferLock implements BlockHoundIntegration {
  @Override
  public void applyTo(BlockHound.Builder builder) {
    builder.allowBlockingCallsInside("io.github.resilience4j.circularbuffer.ConcurrentEvictingQueue", "offer");
  }
}

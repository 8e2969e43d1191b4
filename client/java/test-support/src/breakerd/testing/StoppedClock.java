package breakerd.testing;

import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.junit.jupiter.api.extension.AfterEachCallback;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.ExtensionContext;

/** Stops the {@link VirtualClock} during a test, or each test of a class, so that no delay changes what the library decides. */
@Target({ElementType.TYPE, ElementType.METHOD})
@Retention(RetentionPolicy.RUNTIME)
@Inherited
@ExtendWith(StoppedClock.Callbacks.class)
public @interface StoppedClock {
  /** Stops and resumes the clock. */
  final class Callbacks implements BeforeEachCallback, AfterEachCallback {
    @Override
    public void beforeEach(ExtensionContext context) {
      VirtualClock.stop();
    }

    @Override
    public void afterEach(ExtensionContext context) {
      VirtualClock.resume();
    }
  }
}

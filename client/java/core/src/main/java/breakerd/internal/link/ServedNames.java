package breakerd.internal.link;

import breakerd.internal.base.Outbox;
import breakerd.internal.base.ServiceNames;
import breakerd.internal.base.Wire;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Tells each connection's agent the names by which others call this process. */
public final class ServedNames {
  private static final int NAMES_MAX = 64;

  private final Outbox outbox;
  private final Set<String> names = ConcurrentHashMap.newKeySet();

  /** Whether an agent is connected, and has all names. */
  private boolean isSending;

  public ServedNames(Outbox outbox) {
    this.outbox = outbox;
  }

  public void add(String name) {
    if (!names.contains(name) && names.size() < NAMES_MAX && ServiceNames.isValid(name)) {
      synchronized (this) {
        if (names.size() < NAMES_MAX && names.add(name) && isSending) {
          send(name);
        }
      }
    }
  }

  public synchronized void noteHeartbeat() {
    if (!isSending) {
      isSending = true;
      names.forEach(this::send);
    }
  }

  public synchronized void noteDisconnect() {
    isSending = false;
  }

  private void send(String name) {
    outbox.ask(Wire.line("serves", name));
  }
}

package breakerd.internal.link;

import java.lang.System.Logger.Level;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicBoolean;

/** Counts the clients of a process, to notice a program that creates one for each request. */
public final class OpenClients {
  /** Well below the usual limit of 1,024 open files. */
  static final int MANY = 100;

  private static final Set<Object> OPEN = ConcurrentHashMap.newKeySet();
  private static final AtomicBoolean HAS_WARNED = new AtomicBoolean();

  private OpenClients() {}

  public static void add(Object client) {
    OPEN.add(client);
    if (OPEN.size() > MANY && !HAS_WARNED.getAndSet(true)) {
      System.getLogger("breakerd").log(Level.WARNING,
          "many breakerd clients are open, and each has a connection and a thread; create one for the process, or close them");
    }
  }

  public static void remove(Object client) {
    OPEN.remove(client);
  }
}

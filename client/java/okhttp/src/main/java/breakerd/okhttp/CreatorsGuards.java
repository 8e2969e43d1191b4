package breakerd.okhttp;

import breakerd.EnclosingGuards;
import breakerd.internal.http.HttpCall;
import java.util.Collections;
import java.util.Map;
import java.util.WeakHashMap;
import okhttp3.Call;
import okhttp3.EventListener;

/**
 * Carries the guards around {@code newCall} to the dispatcher's thread, so that an enqueued call shares their permit. The factory
 * of listeners is OkHttp's only hook that runs in the creating thread.
 */
record CreatorsGuards(EventListener.Factory listeners) implements EventListener.Factory {
  private static final Map<Call, EnclosingGuards> GUARDS = Collections.synchronizedMap(new WeakHashMap<>());

  static EventListener.Factory around(EventListener.Factory listeners) {
    return listeners instanceof CreatorsGuards ? listeners : new CreatorsGuards(listeners);
  }

  /** Returns null if the call was created outside any guard, or if it runs inside one now. */
  static EnclosingGuards take(Call call) {
    EnclosingGuards guards = GUARDS.remove(call);
    return HttpCall.isInsideGuard() ? null : guards;
  }

  @Override
  public EventListener create(Call call) {
    if (HttpCall.isInsideGuard()) {
      GUARDS.put(call, EnclosingGuards.current());
    }
    return listeners.create(call);
  }
}

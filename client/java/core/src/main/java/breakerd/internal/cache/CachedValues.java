package breakerd.internal.cache;

import breakerd.internal.base.Reflection;
import breakerd.internal.outcome.Classifier;
import java.lang.reflect.Array;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Iterator;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.Future;

/** The default treatment of a result in the cache. */
public final class CachedValues {
  /** The estimate for an object or an element, chosen by feel. */
  private static final long OBJECT_BYTES = 256;

  private static final Set<String> STREAMS = Set.of(
      AutoCloseable.class.getName(), Iterator.class.getName(), Future.class.getName(), CompletionStage.class.getName(),
      Flow.Publisher.class.getName(), "org.reactivestreams.Publisher", "org.springframework.core.io.InputStreamResource");

  private CachedValues() {}

  /** Returns whether a value, or the body of a response, is pending or can be read only once. */
  public static boolean isOneShot(Object value) {
    Object content = contentOf(value);
    return content != null && Reflection.isAny(content, STREAMS);
  }

  public static long size(Object value) {
    Object content = contentOf(value);
    if (content instanceof CharSequence text) {
      return text.length();
    } else if (content != null && content.getClass().isArray()) {
      return Array.getLength(content) * (content instanceof byte[] ? 1 : content instanceof Object[] ? OBJECT_BYTES : Long.BYTES);
    }
    Object elements = content instanceof Map<?, ?> map ? map.keySet() : content;
    return OBJECT_BYTES * (elements instanceof Collection<?> all ? all.size() : 1);
  }

  /** Copies an array or a common mutable collection, but not its elements. Any other value is shared. */
  public static Object copy(Object value) {
    if (value != null && value.getClass().isArray()) {
      Object copy = Array.newInstance(value.getClass().componentType(), Array.getLength(value));
      System.arraycopy(value, 0, copy, 0, Array.getLength(value));
      return copy;
    } else if (value instanceof ArrayList<?> list) {
      return list.clone();
    } else if (value instanceof HashMap<?, ?> map) {
      return map.clone();
    }
    return value instanceof HashSet<?> set ? set.clone() : value;
  }

  /** Frees the connection of a response that its caller will not receive. */
  public static void discard(Object response) {
    if (contentOf(response) instanceof AutoCloseable body) {
      try {
        body.close();
      } catch (Exception error) {
        System.getLogger("breakerd").log(System.Logger.Level.DEBUG, "cannot close a failed response", error);
      }
    }
  }

  private static Object contentOf(Object value) {
    return Classifier.isResponse(value) ? Reflection.get(value, "body", "getBody") : value;
  }
}

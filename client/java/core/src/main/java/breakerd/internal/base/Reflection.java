package breakerd.internal.base;

import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.util.ArrayList;
import java.util.Collections;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/** Reads the objects of libraries that this one does not depend on. */
public final class Reflection {
  private static final ClassValue<Map<String, Method>> METHODS = new ClassValue<>() {
    @Override
    protected Map<String, Method> computeValue(Class<?> type) {
      Map<String, Method> methods = new HashMap<>();
      // The class itself is often hidden, so the most general public declaration is used.
      ancestors(type).stream().filter(ancestor -> Modifier.isPublic(ancestor.getModifiers())).forEach(ancestor -> {
        for (Method method : ancestor.getMethods()) {
          methods.put(method.getName() + List.of(method.getParameterTypes()), method);
        }
      });
      return methods;
    }
  };

  private static final ClassValue<List<String>> TYPES = new ClassValue<>() {
    @Override
    protected List<String> computeValue(Class<?> type) {
      return ancestors(type).stream().map(Class::getName).toList();
    }
  };

  private Reflection() {}

  /** Returns the names of a class and of its supertypes, from the nearest. */
  public static List<String> types(Class<?> type) {
    return TYPES.get(type);
  }

  public static boolean isAny(Object value, Set<String> types) {
    return !Collections.disjoint(types, types(value.getClass()));
  }

  public static Object get(Object target, String... names) {
    return call(target, List.of(), names);
  }

  /** Calls the first of these methods that exists. Returns null if there is none, or if it fails. */
  public static Object call(Object target, List<String> arguments, String... names) {
    for (String name : target == null ? new String[0] : names) {
      Method method = METHODS.get(target.getClass()).get(name + (arguments.isEmpty() ? List.of() : List.of(String.class)));
      if (method != null) {
        try {
          return method.invoke(target, arguments.toArray());
        } catch (ReflectiveOperationException unavailable) {
          return null;
        }
      }
    }
    return null;
  }

  /** Returns the class, followed by its superclasses and interfaces. */
  private static List<Class<?>> ancestors(Class<?> type) {
    List<Class<?>> found = new ArrayList<>(List.of(type));
    for (int index = 0; index < found.size(); index++) {
      Optional.ofNullable(found.get(index).getSuperclass()).ifPresent(found::add);
      found.addAll(List.of(found.get(index).getInterfaces()));
    }
    return found;
  }
}

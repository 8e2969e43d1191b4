package breakerd.testing;

import java.lang.classfile.ClassFile;
import java.lang.classfile.ClassHierarchyResolver;
import java.lang.classfile.ClassTransform;
import java.lang.classfile.CodeTransform;
import java.lang.classfile.MethodModel;
import java.lang.classfile.MethodTransform;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.constant.ClassDesc;
import java.lang.instrument.ClassFileTransformer;
import java.lang.instrument.Instrumentation;
import java.nio.charset.StandardCharsets;
import java.security.ProtectionDomain;
import java.util.Set;
import java.util.concurrent.TimeUnit;

/** Makes the library's classes use the {@link VirtualClock} as they load, so that released code pays nothing for it. */
public final class ClockAgent implements ClassFileTransformer {
  private static final ClassDesc CLOCK = ClassDesc.of(VirtualClock.class.getName());
  private static final ClassDesc TIME_UNIT = ClassDesc.of(TimeUnit.class.getName());
  /** These keep real time, so that lines are sent and connections are made while the clock is stopped. */
  private static final Set<String> REAL = Set.of("breakerd/internal/base/Outbox", "breakerd/internal/link/Connection.backOff");
  /** This ignores real time, so that a late heartbeat never disconnects a client. */
  private static final String SILENCE_CHECK = "breakerd/internal/link/Connection.serve";

  static volatile boolean isInstalled;

  private ClockAgent() {}

  public static void premain(String options, Instrumentation instrumentation) {
    instrumentation.addTransformer(new ClockAgent());
    isInstalled = true;
  }

  @Override
  public byte[] transform(ClassLoader loader, String name, Class<?> redefined, ProtectionDomain domain, byte[] bytes) {
    if (!isLibrary(name, domain) || REAL.contains(name) || !mayUseTime(bytes)) {
      return null;
    }
    try {
      ClassFile files = ClassFile.of(ClassFile.ClassHierarchyResolverOption.of(ClassHierarchyResolver.ofResourceParsing(loader)));
      return files.transformClass(files.parse(bytes), redirectMethodsOf(name));
    } catch (RuntimeException error) {
      // The JVM would ignore the exception, and load the class with the real clock.
      error.printStackTrace();
      Runtime.getRuntime().halt(1);
      throw error;
    }
  }

  private static boolean isLibrary(String name, ProtectionDomain domain) {
    return name != null && name.startsWith("breakerd/") && !name.startsWith("breakerd/testing/")
        && !String.valueOf(domain.getCodeSource()).contains("/test-classes/");
  }

  private static boolean mayUseTime(byte[] bytes) {
    String text = new String(bytes, StandardCharsets.ISO_8859_1);
    return text.contains("nanoTime") || text.contains("sleep");
  }

  private static ClassTransform redirectMethodsOf(String name) {
    return (builder, element) -> {
      String member = element instanceof MethodModel method ? name + "." + method.methodName().stringValue() : "";
      if (element instanceof MethodModel method && !REAL.contains(member)) {
        String reading = member.equals(SILENCE_CHECK) ? "advancedNanos" : "nanoTime";
        builder.transformMethod(method, MethodTransform.transformingCode(redirectCalls(reading)));
      } else {
        builder.with(element);
      }
    };
  }

  private static CodeTransform redirectCalls(String reading) {
    return (code, element) -> {
      switch (element) {
        case InvokeInstruction call when isTo(call, "java/lang/System", "nanoTime") ->
            code.invokestatic(CLOCK, reading, call.typeSymbol());
        case InvokeInstruction call when isTo(call, "java/util/concurrent/TimeUnit", "sleep") ->
            code.invokestatic(CLOCK, "sleep", call.typeSymbol().insertParameterTypes(0, TIME_UNIT));
        default -> code.with(element);
      }
    };
  }

  private static boolean isTo(InvokeInstruction call, String owner, String method) {
    return call.owner().asInternalName().equals(owner) && call.name().equalsString(method);
  }
}

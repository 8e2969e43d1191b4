package breakerd.balancers;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.invoke.MethodHandles;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javax.tools.ToolProvider;
import org.springframework.boot.SpringBootVersion;

/** Compiles the manual's recipe for Apache's client, with the changes that the manual gives for this version of Boot. */
final class Recipe {
  static final boolean IS_BOOT_3 = SpringBootVersion.getVersion().startsWith("3.");

  private static final Path MANUAL = Path.of("../../../agent/docs/spring.md");
  private static final String HEADER = """
      package breakerd.balancers;
      import breakerd.BreakerClient;
      import breakerd.httpclient5.*;
      import org.apache.hc.client5.http.*;
      import org.apache.hc.client5.http.config.*;
      import org.apache.hc.client5.http.impl.*;
      import org.apache.hc.client5.http.impl.classic.*;
      import org.apache.hc.core5.http.*;
      import org.apache.hc.core5.http.protocol.*;
      import org.apache.hc.core5.util.*;
      import org.springframework.boot.http.client.*;
      import org.springframework.boot.%s.*;
      import org.springframework.cloud.openfeign.clientconfig.*;
      import org.springframework.context.annotation.*;
      import org.springframework.core.annotation.*;
      """.formatted(IS_BOOT_3 ? "autoconfigure.http.client" : "http.client.autoconfigure");

  private Recipe() {}

  static Class<?> fromManual(Path directory) throws Exception {
    String manual = Files.readString(MANUAL);
    String source = find("```java\n(@Configuration[^`]*class Balancing [^`]*)```", manual).group(1);
    if (IS_BOOT_3) {
      Matcher change = find("On Boot 3.5[^`]*replace\\s`([^`]+)`\\swith\\s+`([^`]+)`", manual);
      String omitted = find("on Boot 3, omit `(\\w+)`", manual).group(1);
      source = source.replace(change.group(1), change.group(2)).replaceFirst("@Bean .* " + omitted + "\\([^}]*}", "");
    }
    return compile(directory, "Balancing", source);
  }

  static Class<?> compile(Path parent, String name, String source) throws IOException, ReflectiveOperationException {
    Path directory = Files.createDirectory(parent.resolve(name));
    Path file = Files.writeString(directory.resolve(name + ".java"), HEADER + source);
    assertEquals(0, ToolProvider.getSystemJavaCompiler().run(null, null, null, "-proc:none", "-Xlint:deprecation", "-Werror",
        file.toString()));
    try (Stream<Path> files = Files.list(directory)) {
      for (Path compiled : files.filter(path -> !path.equals(file)).toList()) {
        MethodHandles.lookup().defineClass(Files.readAllBytes(compiled));
      }
    }
    return Class.forName("breakerd.balancers." + name);
  }

  private static Matcher find(String pattern, String manual) {
    Matcher matcher = Pattern.compile(pattern).matcher(manual);
    assertTrue(matcher.find(), "the manual has no match for " + pattern);
    return matcher;
  }
}

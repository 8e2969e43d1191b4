package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** The packages below {@code breakerd.internal} do not import each other in a circle. */
class ImportsTest {
  /** As in agent/docs/internals/architecture.md. Each may import those before it, and the public types. */
  private static final List<String> PACKAGES =
      List.of("base", "outcome", "cache", "pool", "call", "choose", "repeat", "http", "link");

  private static final Path INTERNAL = Path.of("src/main/java/breakerd/internal");

  /** Also finds a qualified name that has no import. */
  private static final Pattern REFERENCE = Pattern.compile("\\bbreakerd\\.internal\\.(\\w+)");

  @Test
  void everyPackageIsListedAndDescribed() throws IOException {
    Set<Path> listed = PACKAGES.stream().map(INTERNAL::resolve).collect(Collectors.toSet());
    try (Stream<Path> paths = Files.walk(INTERNAL)) {
      assertEquals(listed, paths.skip(1).filter(Files::isDirectory).collect(Collectors.toSet()));
    }
    assertEquals(List.of(), listed.stream().filter(folder -> Files.notExists(folder.resolve("package-info.java"))).toList());
  }

  @Test
  void packageImportsOnlyThoseBeforeIt() throws IOException {
    for (String name : PACKAGES) {
      List<String> allowed = PACKAGES.subList(0, PACKAGES.indexOf(name) + 1);
      try (Stream<Path> files = Files.list(INTERNAL.resolve(name))) {
        for (Path file : files.toList()) {
          Stream<String> imported = REFERENCE.matcher(Files.readString(file)).results().map(found -> found.group(1));
          assertEquals(List.of(), imported.filter(each -> !allowed.contains(each)).toList(), file.toString());
        }
      }
    }
  }
}

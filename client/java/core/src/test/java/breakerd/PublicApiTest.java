package breakerd;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.io.IOException;
import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

/** Even a new public type can break a program, because {@code import breakerd.*} may then clash with another wildcard import. */
class PublicApiTest {
  private static final Path RECORDED = Path.of("api.txt");
  private static final Path ACTUAL = Path.of("target/api.txt");

  @Test
  void publicTypesAndMembersAreThoseRecorded() throws Exception {
    List<String> actual = api();
    Files.write(ACTUAL, actual);
    List<String> recorded = Files.readAllLines(RECORDED);
    List<String> changes = Stream.concat(
        recorded.stream().filter(line -> !actual.contains(line)).map(line -> "\n- " + line),
        actual.stream().filter(line -> !recorded.contains(line)).map(line -> "\n+ " + line)).toList();
    assertEquals("", String.join("", changes), "if this change of the API is intended, copy " + ACTUAL + " to " + RECORDED);
  }

  @Test
  void publicSignaturesNameNoInternalType() throws Exception {
    assertEquals(List.of(), api().stream().filter(line -> line.contains("breakerd.internal")).toList());
  }

  /** Each line names its type, so the lines can be compared in any order. */
  private static List<String> api() throws IOException, ClassNotFoundException {
    List<String> lines = new ArrayList<>();
    try (Stream<Path> files = Files.list(Path.of("src/main/java/breakerd"))) {
      for (String file : files.map(path -> path.getFileName().toString()).sorted().toList()) {
        if (file.matches("\\w+\\.java")) {
          describe(Class.forName("breakerd." + file.replace(".java", ""), false, Permit.class.getClassLoader()), lines);
        }
      }
    }
    return lines;
  }

  private static void describe(Class<?> type, List<String> lines) {
    if (!isVisible(type.getModifiers())) {
      return;
    }
    String supertypes = Stream.concat(Stream.ofNullable(type.getGenericSuperclass()), Arrays.stream(type.getGenericInterfaces()))
        .filter(each -> each != Object.class).map(Type::getTypeName).map(name -> " : " + name).collect(Collectors.joining());
    lines.add(shortened(Modifier.toString(type.getModifiers()) + " " + type.getName() + supertypes));
    Stream.<Member[]>of(type.getDeclaredFields(), type.getDeclaredConstructors(), type.getDeclaredMethods())
        .flatMap(Arrays::stream).filter(member -> isVisible(member.getModifiers()) && !member.isSynthetic())
        .sorted(Comparator.comparing(Member::getName).thenComparing(PublicApiTest::signature))
        .forEach(member -> lines.add("  " + signature(member)));
    Arrays.stream(type.getDeclaredClasses()).sorted(Comparator.comparing(Class::getName))
        .forEach(nested -> describe(nested, lines));
  }

  private static String signature(Member member) {
    String full = member instanceof Field field ? field.toGenericString() : ((Executable) member).toGenericString();
    return shortened(full.replace("synchronized ", ""));
  }

  private static String shortened(String declaration) {
    return declaration.replaceAll("\\b(java\\.lang|breakerd)\\.(?=[A-Z])", "");
  }

  private static boolean isVisible(int modifiers) {
    return Modifier.isPublic(modifiers) || Modifier.isProtected(modifiers);
  }
}

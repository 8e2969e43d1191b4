import com.sun.source.tree.ClassTree;
import com.sun.source.tree.CompilationUnitTree;
import com.sun.source.tree.Tree;
import com.sun.source.util.JavacTask;
import com.sun.source.util.TreePath;
import com.sun.source.util.TreePathScanner;
import com.sun.source.util.Trees;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import javax.lang.model.element.Element;
import javax.lang.model.element.Modifier;
import javax.lang.model.element.PackageElement;
import javax.tools.ToolProvider;

/**
 * Removes the tests that use internals from a release's Java tests, and prints their names.
 *
 * <p>The arguments are the release's source path, the class path of its dependencies, and the test files. An import or a
 * member of a test class is removed if it uses a package-private part of the library, a package below {@code breakerd.internal},
 * or a member that was removed. All tests of a class depend on its setup methods.
 */
final class PruneJava {
  private record Member(TreePath path, Element element, Set<Element> uses) {
    boolean hasAnnotation(String pattern) {
      return element != null && element.getAnnotationMirrors().stream()
          .anyMatch(annotation -> annotation.getAnnotationType().toString().matches("org\\.junit\\..*\\." + pattern));
    }

    boolean isTest() {
      return hasAnnotation("(\\w*Test|TestFactory)");
    }
  }

  private final Trees trees;
  private final List<Member> members = new ArrayList<>();
  private final Set<Element> testClasses = new HashSet<>();
  private final Set<Element> removed = new HashSet<>();

  private PruneJava(Trees trees) {
    this.trees = trees;
  }

  public static void main(String[] args) throws IOException {
    var compiler = ToolProvider.getSystemJavaCompiler();
    var files = compiler.getStandardFileManager(null, null, StandardCharsets.UTF_8);
    var options = List.of("-sourcepath", args[0], "-classpath", args[1], "-Xprefer:source", "-implicit:none", "-proc:none");
    var sources = files.getJavaFileObjects(Arrays.copyOfRange(args, 2, args.length));
    var task = (JavacTask) compiler.getTask(null, files, null, options, null, sources);
    var pruner = new PruneJava(Trees.instance(task));
    var units = task.parse();
    task.analyze();
    units.forEach(pruner::collect);
    pruner.prune();
  }

  private void collect(CompilationUnitTree unit) {
    unit.getImports().forEach(tree -> members.add(member(unit, tree)));
    for (Tree type : unit.getTypeDecls()) {
      testClasses.add(trees.getElement(trees.getPath(unit, type)));
      var own = ((ClassTree) type).getMembers().stream().map(tree -> member(unit, tree)).toList();
      var setup = own.stream().filter(member -> member.hasAnnotation("Before\\w+")).map(Member::element).toList();
      own.stream().filter(Member::isTest).forEach(test -> test.uses().addAll(setup));
      members.addAll(own);
    }
  }

  private Member member(CompilationUnitTree unit, Tree declaration) {
    TreePath path = trees.getPath(unit, declaration);
    Set<Element> uses = new HashSet<>();
    new TreePathScanner<Void, Void>() {
      @Override
      public Void scan(Tree tree, Void unused) {
        if (tree != null) {
          uses.add(trees.getElement(new TreePath(getCurrentPath(), tree)));
        }
        return super.scan(tree, unused);
      }
    }.scan(path, null);
    return new Member(path, trees.getElement(path), uses);
  }

  private boolean isInternal(Element used) {
    boolean isPublic = true;
    for (Element element = used; element != null && !testClasses.contains(element); element = element.getEnclosingElement()) {
      if (removed.contains(element)) {
        return true;
      }
      if (element instanceof PackageElement owner) {
        String name = owner.getQualifiedName().toString();
        return name.startsWith("breakerd.internal") || !isPublic && name.startsWith("breakerd");
      }
      isPublic &= element.getModifiers().contains(Modifier.PUBLIC) || element.getModifiers().contains(Modifier.PROTECTED);
    }
    return false;
  }

  private void prune() throws IOException {
    List<Member> found;
    do {
      found = members.stream().filter(member -> member.uses().stream().anyMatch(this::isInternal)).toList();
      for (Member member : found) {
        members.remove(member);
        removed.add(member.element());
        erase(member.path().getCompilationUnit(), member.path().getLeaf());
        if (member.isTest()) {
          System.out.println(member.element().getEnclosingElement() + "." + member.element().getSimpleName());
        }
      }
    } while (!found.isEmpty());
  }

  /** Overwrites a declaration with spaces, which keeps the positions of the others. */
  private void erase(CompilationUnitTree unit, Tree tree) throws IOException {
    Path file = Path.of(unit.getSourceFile().toUri());
    char[] text = Files.readString(file).toCharArray();
    long end = trees.getSourcePositions().getEndPosition(unit, tree);
    for (int at = (int) trees.getSourcePositions().getStartPosition(unit, tree); at < end; at++) {
      text[at] = text[at] == '\n' ? '\n' : ' ';
    }
    Files.writeString(file, new String(text));
  }
}
